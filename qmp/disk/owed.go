package disk

import (
	"encoding/binary"
	"sync"
)

// owed are the requests of one NBD connection that the server has not answered.
type owed struct {
	mu      sync.Mutex
	open    map[uint64]uint64 // their numbers in the stream, by cookie
	asks    asking
	answers replies
}

func newOwed(number func() uint64) *owed {
	o := &owed{open: map[uint64]uint64{}}
	o.asks.asked = func(_ uint16, cookie uint64) { o.open[cookie] = number() }
	o.answers.answered = func(cookie uint64) { delete(o.open, cookie) }
	return o
}

func (o *owed) sent(b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.asks.saw(b)
}

func (o *owed) received(b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_ = o.answers.saw(b) // QEMU reports what was refused
}

// left reports whether the client has said that it gives the connection up.
func (o *owed) left() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.asks.left
}

// oldest is the number of the oldest one; 0: there is none, or the protocol is not understood.
func (o *owed) oldest() (first uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.asks.unknown || o.answers.stage == replyUnknown {
		return 0
	}
	for _, n := range o.open {
		if first == 0 || n < first {
			first = n
		}
	}
	return first
}

// asking follows what an NBD client sends far enough to tell its requests apart. What it does not understand ends that, not the stream.
type asking struct {
	asked   func(kind uint16, cookie uint64)
	began   bool   // the client's flags have passed
	buf     []byte // of the header being collected
	skip    uint64 // bytes of payload
	left    bool   // the client has said goodbye
	unknown bool
}

const (
	nbdRequest     = 0x25609513
	nbdRequestLong = 0x21e41c71
	nbdRequestLen  = 28
	nbdLongLen     = 32
	nbdClientLen   = 16 // of an option without its data
	nbdWrite       = 1
	nbdDisconnect  = 2
	nbdPayload     = 1 << 5 // flag of a long request
)

// saw takes bytes in any pieces.
func (r *asking) saw(b []byte) {
	for len(b) > 0 && !r.unknown {
		if r.skip > 0 {
			n := min(r.skip, uint64(len(b)))
			r.skip, b = r.skip-n, b[n:]
			continue
		}
		n := min(r.want()-len(r.buf), len(b))
		r.buf, b = append(r.buf, b[:n]...), b[n:]
		if len(r.buf) == r.want() {
			r.header()
		}
	}
}

// want is how many bytes of header make the next step possible.
func (r *asking) want() int {
	if !r.began || len(r.buf) < 4 {
		return 4
	}
	switch binary.BigEndian.Uint32(r.buf) {
	case nbdRequest:
		return nbdRequestLen
	case nbdRequestLong:
		return nbdLongLen
	case nbdOptMagic >> 32:
		return nbdClientLen
	}
	return 4
}

// header takes the collected header.
func (r *asking) header() {
	h := r.buf
	switch {
	case !r.began:
		r.began = true
	case len(h) == 4:
		r.unknown = true
	case len(h) == nbdClientLen:
		r.skip = uint64(binary.BigEndian.Uint32(h[12:]))
		r.left = binary.BigEndian.Uint32(h[8:]) == nbdOptAbort
	default:
		kind, length := binary.BigEndian.Uint16(h[6:]), uint64(binary.BigEndian.Uint32(h[24:]))
		if len(h) == nbdLongLen {
			length = binary.BigEndian.Uint64(h[24:])
		}
		if kind == nbdWrite || len(h) == nbdLongLen && binary.BigEndian.Uint16(h[4:])&nbdPayload != 0 {
			r.skip = length
		}
		if r.left = kind == nbdDisconnect; !r.left {
			r.asked(kind, binary.BigEndian.Uint64(h[8:]))
		}
	}
	r.buf = r.buf[:0]
}
