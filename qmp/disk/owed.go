package disk

import (
	"cmp"
	"io"
	"sync"

	"colod/qmp/disk/diskflow"
	"colod/qmp/nbd"
)

// This file tracks which disk requests of the primary's QEMU the other host has not answered yet.
// The stream (stream.go) shows it the bytes of each NBD connection. A cookie is the number by which
// NBD matches a reply to its request.

// owed are the requests of one NBD connection that the server has not answered.
type owed struct {
	mu       sync.Mutex
	open     map[uint64]openRequest // by cookie
	asks     nbd.Follower
	answers  replies
	answered uint64 // how many writes and flushes the server has answered

	// isClean says that the server has confirmed a flush, and was asked nothing else since before
	// it.
	isClean    bool
	flush      uint64 // the cookie of a flush whose reply will set isClean, if isFlushing
	isFlushing bool
	hasFailed  bool // the server has refused a request
}

type openRequest struct {
	nbd.Request
	number uint64 // the request's number in the stream
}

// longestWrite is the most that QEMU sends at once (NBD_MAX_BUFFER_SIZE). A copy zeroes far more
// with one request.
const longestWrite = 32 << 20

func newOwed(number func() uint64) *owed {
	o := &owed{open: map[uint64]openRequest{}}
	o.asks.Asked = func(r nbd.Request) {
		// A flush does not cover a write that is still under way.
		o.isClean, o.flush, o.isFlushing = false, r.Cookie, r.IsFlush() && len(o.open) == 0
		o.open[r.Cookie] = openRequest{r, number()}
	}
	o.answers.answered = func(cookie uint64, isGood bool) {
		o.isClean = o.isFlushing && cookie == o.flush && isGood
		if r := o.open[cookie]; r.IsChange() || r.IsFlush() {
			o.answered++
		}
		delete(o.open, cookie)
	}
	return o
}

func (o *owed) sent(b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.asks.Follow(b)
}

func (o *owed) received(b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.answers.saw(b) != nil { // QEMU reports what was refused
		o.hasFailed = true
	}
}

// answerFlush returns the reply to b, if b is a flush that has nothing to make durable. Otherwise
// it returns nil.
func (o *owed) answerFlush(b []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.isClean || o.hasFailed || !o.answers.isBetween() {
		return nil
	}
	return o.asks.AnswerFlush(b)
}

// flushAnswerer is the primary's QEMU as its stream sees it: without the flushes that need not
// cross the wire. At each stop, QEMU flushes each named block node of a disk (bdrv_flush_all), and
// its NBD client passes every one on, although nothing was written. Each would cost the pause a
// round trip.
type flushAnswerer struct {
	qemu    io.ReadWriter
	owed    *owed
	writing sync.Mutex // keeps a reply of ours behind the server's last one
}

func (a *flushAnswerer) Read(b []byte) (int, error) {
	for {
		n, err := a.qemu.Read(b)
		reply := a.owed.answerFlush(b[:n])
		if reply == nil || err != nil {
			return n, err
		}
		a.writing.Lock()
		_, err = a.qemu.Write(reply)
		a.writing.Unlock()
		if err != nil {
			return 0, err
		}
	}
}

func (a *flushAnswerer) Write(b []byte) (int, error) {
	a.writing.Lock()
	defer a.writing.Unlock()
	a.owed.received(b)
	return a.qemu.Write(b)
}

// left reports whether the client has said that it gives the connection up.
func (o *owed) left() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.asks.HasLeft()
}

// addTo adds the open requests to a backlog. There are none if the protocol is not understood.
func (o *owed) addTo(b *diskflow.Backlog) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.asks.IsLost() || o.answers.stage == replyUnknown {
		return
	}
	b.Answers += o.answered
	for _, r := range o.open {
		b.Oldest, b.IsFlushing = min(cmp.Or(b.Oldest, r.number), r.number), b.IsFlushing || r.IsFlush()
		if r.IsChange() && r.Len <= longestWrite {
			b.OldestWrite = min(cmp.Or(b.OldestWrite, r.number), r.number)
		}
	}
}
