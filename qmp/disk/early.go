package disk

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"colod/qmp/nbd"
)

// A VM that waits for each write leaves the link idle while the other host writes. So the primary's
// [Stream], which carries QEMU's NBD requests to that host, confirms a write to QEMU while it is on
// its way, as a disk with a write cache does. The other host sees ordinary NBD requests, so it
// needs no support for this. docs/dev/disks.md says why that is safe. This file has the rules, and
// does no I/O.

const (
	// At most this many writes and bytes are confirmed and not yet answered by the other host. A
	// checkpoint waits for them. QEMU's NBD server works on 16 requests at a time.
	mostEarlyWrites, mostEarlyBytes = 16, 2 << 20

	// A flush waits for the early writes, and so do all requests behind it. That would slow synced
	// writers down. So writes are early only after this many writes or bytes without a flush.
	leastUnflushedWrites, leastUnflushedBytes = 32, 256 << 10

	// An early write travels with this cookie plus its number, because QEMU uses its own cookie
	// again at once. QEMU's cookies are small numbers, or addresses in user space (block/nbd.c).
	earlyCookie = 0xc01d << 48
	// cookieAt is the place of the cookie in the header of each kind of request and reply.
	cookieAt = 8
)

var errOddReply = errors.New("its reply is not understood")

// earlyWrites decides for one NBD connection which writes are confirmed early, and which requests
// must wait for them. It keeps no data of a write.
type earlyWrites struct {
	requests nbd.Follower
	replies  replies

	open     []earlyWrite // the early writes that the other host has not answered, the oldest first
	numbered uint64       // the number of the newest early write

	unflushedWrites, unflushedBytes int64 // since the last flush

	header []byte // of the reply that is arriving; it is kept back until it is whole
	isGood bool   // that header completes a request without an error

	toQEMU    []byte // replies that are ready to be delivered
	confirmed uint64 // how many of these replies are early confirmations
	// err says that an early write has failed. Nothing passes in either direction after that.
	err error
}

type earlyWrite struct {
	nbd.Request // as QEMU has sent it
	number      uint64
	isWhole     bool // QEMU has sent all of the data
	isConfirmed bool
}

func newEarlyWrites() *earlyWrites {
	e := new(earlyWrites)
	e.requests.Asked = func(r nbd.Request) {
		if r.IsFlush() {
			e.unflushedWrites, e.unflushedBytes = 0, 0
		} else if r.IsPlainWrite() {
			e.unflushedWrites, e.unflushedBytes = e.unflushedWrites+1, e.unflushedBytes+r.Len
		}
	}
	e.replies.answered = func(_ uint64, isGood bool) { e.isGood = isGood }
	return e
}

// admit takes QEMU's next bytes, and returns how many of them may be sent now. It changes cookies
// in those bytes. The rest must be offered again after the next replies.
func (e *earlyWrites) admit(b []byte, mayConfirm bool) (n int) {
	for n < len(b) && e.err == nil {
		size := e.admitPart(b[n:], mayConfirm)
		if size == 0 {
			break
		}
		e.requests.Follow(b[n : n+size])
		if n += size; len(e.open) > 0 && e.requests.CountData() == 0 {
			e.open[len(e.open)-1].isWhole = true
		}
	}
	e.confirm()
	return n
}

// admitPart returns the size of the header or the data at the beginning of b, or 0 if they must
// wait.
func (e *earlyWrites) admitPart(b []byte, mayConfirm bool) int {
	if data := e.requests.CountData(); data > 0 {
		return int(min(data, uint64(len(b))))
	}
	r, size := e.requests.Peek(b)
	switch {
	case size == 0 && len(e.open) > 0: // a part of a header could be any request
		return 0
	case size == 0:
		return len(b)
	case e.mustWait(r):
		return 0
	case mayConfirm && e.mayBeEarly(r):
		e.numbered++
		e.open = append(e.open, earlyWrite{Request: r, number: e.numbered})
		binary.BigEndian.PutUint64(b[cookieAt:], earlyCookie+e.numbered)
	}
	return size
}

// mustWait reports whether r must not overtake an early write. QEMU's NBD server carries requests
// out in any order, and its flush covers only the writes that it has answered.
func (e *earlyWrites) mustWait(r nbd.Request) bool {
	for _, w := range e.open {
		isForAll := r.IsFlush() || r.IsDisconnect()
		if isForAll || r.Off < w.Off+w.Len && w.Off < r.Off+r.Len {
			return true
		}
	}
	return false
}

func (e *earlyWrites) mayBeEarly(r nbd.Request) bool {
	isFlushRare := e.unflushedWrites >= leastUnflushedWrites || e.unflushedBytes >= leastUnflushedBytes
	fits := len(e.open) < mostEarlyWrites && r.Len > 0 && r.Len <= mostEarlyBytes
	return r.IsPlainWrite() && isFlushRare && fits && e.replies.stage == replyData
}

// confirm confirms the oldest writes, as far as mostEarlyBytes allows.
func (e *earlyWrites) confirm() {
	if e.err != nil || e.replies.skip > 0 { // QEMU is in the middle of a reply's data
		return
	}
	var bytes int64
	for i := range e.open {
		w := &e.open[i]
		if bytes += w.Len; bytes > mostEarlyBytes || !w.isWhole {
			return
		}
		if !w.isConfirmed {
			e.toQEMU, w.isConfirmed = w.AppendConfirmation(e.toQEMU), true
			e.confirmed++
		}
	}
}

// receive takes the other host's next bytes, and passes on all but the replies to early writes.
func (e *earlyWrites) receive(b []byte) {
	for len(b) > 0 && e.err == nil {
		isHeader := e.replies.stage == replyData && e.replies.skip == 0
		part := b[:e.replies.countPart(len(b))]
		b, e.isGood = b[len(part):], false
		refused := e.replies.saw(part)
		if !isHeader {
			e.toQEMU = append(e.toQEMU, part...)
		} else if e.header = append(e.header, part...); len(e.replies.buf) == 0 {
			if !e.takeHeader() {
				// The error's number is in the header, or in the data behind it.
				e.err = fmt.Errorf("the other host has failed a write: %w", cmp.Or(refused, e.replies.saw(b), errOddReply))
			}
			e.header = e.header[:0]
		}
	}
	e.confirm()
}

// takeHeader handles the whole header of a reply. It reports false if an early write has failed, or
// may have.
func (e *earlyWrites) takeHeader() bool {
	i := -1
	if e.replies.stage == replyData {
		number := binary.BigEndian.Uint64(e.header[cookieAt:]) - earlyCookie
		i = slices.IndexFunc(e.open, func(w earlyWrite) bool { return w.number == number })
	} else if len(e.open) > 0 {
		return false
	}
	if i < 0 {
		e.toQEMU = append(e.toQEMU, e.header...)
		return true
	}
	if !e.isGood || e.replies.skip > 0 {
		return false
	}
	if !e.open[i].isConfirmed {
		e.toQEMU = e.open[i].AppendConfirmation(e.toQEMU)
	}
	e.open = slices.Delete(e.open, i, i+1)
	return true
}

// hasArrived reports whether the other host has all early writes up to a number.
func (e *earlyWrites) hasArrived(number uint64) bool {
	return len(e.open) == 0 || e.open[0].number > number
}
