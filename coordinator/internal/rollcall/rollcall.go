// Package rollcall decides once for all VMs whether a silent host is dead or only cut off, and from
// that, when each VM gives the host up.
//
// Two hosts that miss each other's heartbeats keep writing signs of life to the witness. The result
// only orders their claims: each VM's swap of its record still decides who may send.
//
// A Call is pure. Times come in, since any fixed moment.
package rollcall

import (
	"context"
	"time"
)

// Offer is what a host says of itself that writes signs.
const Offer = "roll-call-1"

// Hold is how long after the heartbeats' timeout a VM keeps its session with a host that lives.
// The side that is to lose waits twice as long, and so claims only what the other has failed to.
const Hold = 2 * time.Second

// Board is a witness that keeps the signs.
type Board interface {
	// ExchangeSigns writes the sign of one host for another, and returns that one's last; nil if it has none.
	ExchangeSigns(ctx context.Context, from, to string, sign []byte) ([]byte, error)
}

// Sign is what a host shows at the witness.
type Sign struct {
	Stamp string `json:"stamp"` // differs from all earlier ones
	// Copies are the VMs that the host could continue, each with its network cards that no client reaches there.
	Copies map[string]int `json:"copies"`
}

// Stake is what one VM has on this host.
type Stake struct {
	VM          string
	Partner     string // the other host while the VM is protected, else ""
	IsSecondary bool
	HasCopy     bool // that could continue here
	Cards       int
	LostCards   int // which no client reaches here
}

// Call is one silence of another host.
type Call struct {
	host   string
	window time.Duration // from the opening to the expected timeout

	hasTimedOut bool
	timeoutAt   time.Duration

	isAsking bool
	askedAt  time.Duration
	nextAt   time.Duration // of an exchange

	hasRead  bool
	sign     Sign          // the host's newest
	dueAt    time.Duration // by when a living host has written another
	hasLived bool          // it has written one during this call
	isMissed bool          // it has missed dueAt, or the witness refuses to tell
}

// Open begins a call when the host has been silent for half of the heartbeats' timeout. So the
// answer is there when the timeout ends.
func Open(now time.Duration, host string, timeout time.Duration) *Call {
	return &Call{host: host, window: timeout / 2, nextAt: now}
}

// TakeTimeout notes that the heartbeats have given the host up.
func (c *Call) TakeTimeout(now time.Duration) {
	if !c.hasTimedOut {
		c.hasTimedOut, c.timeoutAt = true, now
	}
}

// BeginExchange reports whether signs are to be exchanged now. TakeSign or TakeFailure must follow.
func (c *Call) BeginExchange(now time.Duration) bool {
	if c.isAsking || now < c.nextAt {
		return false
	}
	c.isAsking, c.askedAt = true, now
	return true
}

// TakeSign takes the result of an exchange. The first sign may be of any age, so only a change shows life.
func (c *Call) TakeSign(now time.Duration, s Sign) {
	switch {
	case !c.hasRead:
		c.dueAt = now + c.window*3/5
	case s.Stamp != c.sign.Stamp:
		c.hasLived, c.dueAt = true, now+4*c.window
	}
	c.hasRead, c.sign, c.isMissed = true, s, c.askedAt >= c.dueAt
	c.planExchange(now)
}

// TakeFailure takes an exchange that the witness has refused. Without any knowledge, VMs claim at the timeout.
func (c *Call) TakeFailure(now time.Duration) {
	c.isMissed = c.isMissed || !c.hasLived
	c.planExchange(now)
}

func (c *Call) planExchange(now time.Duration) {
	c.isAsking, c.nextAt = false, now+c.window/4
	if c.askedAt < c.dueAt {
		c.nextAt = min(c.nextAt, c.dueAt)
	}
}

// IsAlive reports whether the host shows itself at the witness.
func (c *Call) IsAlive() bool { return c.hasLived && !c.isMissed }

// IsOver reports whether every VM has given the host up, here and there.
func (c *Call) IsOver(now time.Duration) bool { return c.hasTimedOut && now >= c.timeoutAt+2*Hold }

// ShouldGiveUp reports whether a VM is to take the host for lost now.
func (c *Call) ShouldGiveUp(now time.Duration, s Stake) bool {
	return c.hasTimedOut && now >= c.timeoutAt+c.choosePatience(s)
}

// choosePatience waits for a silent witness as for a living host, because no claim could succeed.
func (c *Call) choosePatience(s Stake) time.Duration {
	isPaired := s.Partner == c.host
	lostThere, hasCopyThere := c.sign.Copies[s.VM]
	switch canCompare := isPaired && c.IsAlive(); {
	case isPaired && s.LostCards > 0 && s.LostCards >= s.Cards && !canCompare:
		return 2 * Hold // no client gains by haste, and the other host may only be slow
	case c.isMissed, canCompare && (!hasCopyThere || lostThere > s.LostCards):
		return 0
	case s.IsSecondary, canCompare && lostThere < s.LostCards:
		return 2 * Hold
	}
	return Hold
}
