package disk

import (
	"io"
	"sync"

	"colod/internal/sys/nbd"
)

// owed are the requests of one NBD connection that the server has not answered.
type owed struct {
	mu      sync.Mutex
	open    map[uint64]uint64 // their numbers in the stream, by cookie
	asks    nbd.Follower
	answers replies

	// isClean says that the server has confirmed a flush, and was asked nothing else since before it.
	isClean    bool
	flush      uint64 // the cookie of a flush that will make it so, if isFlushing
	isFlushing bool
	hasFailed  bool // the server has refused a request
}

func newOwed(number func() uint64) *owed {
	o := &owed{open: map[uint64]uint64{}}
	o.asks.Asked = func(r nbd.Request) {
		// A flush does not cover a write that is still under way.
		o.isClean, o.flush, o.isFlushing = false, r.Cookie, r.IsFlush() && len(o.open) == 0
		o.open[r.Cookie] = number()
	}
	o.answers.answered = func(cookie uint64, isGood bool) {
		o.isClean = o.isFlushing && cookie == o.flush && isGood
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

// answerFlush returns the reply to b, if b is a flush that has nothing to make durable. Otherwise it returns nil.
func (o *owed) answerFlush(b []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.isClean || o.hasFailed || !o.answers.isBetween() {
		return nil
	}
	return o.asks.AnswerFlush(b)
}

// flushAnswerer is the primary's QEMU as its stream sees it: without the flushes that need not cross
// the wire. At each stop, QEMU flushes each named block node of a disk (bdrv_flush_all), and its NBD
// client passes every one on, although nothing was written. Each would cost the pause a round trip.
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

// oldest is the number of the oldest one; 0: there is none, or the protocol is not understood.
func (o *owed) oldest() (first uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.asks.IsLost() || o.answers.stage == replyUnknown {
		return 0
	}
	for _, n := range o.open {
		if first == 0 || n < first {
			first = n
		}
	}
	return first
}
