package disk

import (
	"sync"

	"colod/internal/sys/nbd"
)

// owed are the requests of one NBD connection that the server has not answered.
type owed struct {
	mu      sync.Mutex
	open    map[uint64]uint64 // their numbers in the stream, by cookie
	asks    nbd.Follower
	answers replies
}

func newOwed(number func() uint64) *owed {
	o := &owed{open: map[uint64]uint64{}}
	o.asks.Asked = func(r nbd.Request) { o.open[r.Cookie] = number() }
	o.answers.answered = func(cookie uint64) { delete(o.open, cookie) }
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
	_ = o.answers.saw(b) // QEMU reports what was refused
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
