// Package rollcall decides once for all VMs whether a silent host is dead or only cut off, and from
// that, when each VM gives the host up.
//
// Two hosts that miss each other's heartbeats keep writing signs of life to the witness. The result
// only decides which host claims a VM first. The swap of each VM's ownership record still decides
// which host may send, so a wrong result costs time or a copy, and never safety.
//
// A Call has no clock and no I/O. The caller passes times in, as durations since any fixed moment.
package rollcall

import (
	"time"
)

// A VM "gives a host up" when it treats that host as lost. Its own host then "claims" the VM: it
// tries to write itself into the ownership record as the primary. In an exchange, this host writes
// its own sign to the witness and reads that of the silent host.

// Hold is how long after the heartbeats' timeout a VM waits before it gives up a host that lives.
// The host that is meant to lose waits twice as long, and so claims only the VMs that the other
// host has failed to claim.
const Hold = 2 * time.Second

// Sign is the sign of life that a host writes to the witness.
type Sign struct {
	Stamp string `json:"stamp"` // differs from all earlier ones
	// Copies has the VMs that the host could continue. Each value is the number of the VM's network
	// cards that no client reaches on that host.
	Copies map[string]int `json:"copies"`
}

// Stake is what one VM has on this host.
type Stake struct {
	VM          string
	Partner     string // the other host while the VM is protected, else ""
	IsSecondary bool
	HasCopy     bool // this host has a copy that could continue
	Cards       int
	LostCards   int // network cards that no client reaches on this host
}

// Call is the roll call for one silence of another host.
type Call struct {
	host   string
	window time.Duration // from the opening to the expected timeout

	hasTimedOut bool
	timeoutAt   time.Duration

	isAsking bool
	askedAt  time.Duration
	nextAt   time.Duration // of the next exchange

	hasRead  bool
	sign     Sign          // the host's newest
	dueAt    time.Duration // by when a living host must have written a new sign
	hasLived bool          // the host has written a sign during this call
	isMissed bool          // the host has missed dueAt, or the witness refuses to answer
}

// Open begins a call when the host has been silent for half of the heartbeats' timeout, so that the
// result is known when the timeout ends.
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

// TakeSign takes the result of an exchange. The first sign may be of any age, so only a change
// shows life.
//
// A living host writes a sign every quarter of the window. Its first change is due after 3/5 of the
// window, so that a dead host is known before the heartbeats' timeout. A host that has shown life
// gets four windows, which are two timeouts, for each further change. Only an exchange that began
// after the due time can find the sign missing, so a slow witness makes no host count as dead.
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

// TakeFailure notes an exchange that the witness has refused. If the host has shown no life so far,
// the VMs claim at the timeout.
func (c *Call) TakeFailure(now time.Duration) {
	c.isMissed = c.isMissed || !c.hasLived
	c.planExchange(now)
}

// planExchange sets the time of the next exchange. That is a quarter of the window from now, or the
// moment at which the host's sign is due, if that is sooner.
func (c *Call) planExchange(now time.Duration) {
	c.isAsking, c.nextAt = false, now+c.window/4
	if c.askedAt < c.dueAt {
		c.nextAt = min(c.nextAt, c.dueAt)
	}
}

// IsAlive reports whether the host shows itself at the witness.
func (c *Call) IsAlive() bool { return c.hasLived && !c.isMissed }

// IsOver reports whether every VM has given the other host up by now, on both hosts.
func (c *Call) IsOver(now time.Duration) bool { return c.hasTimedOut && now >= c.timeoutAt+2*Hold }

// ShouldGiveUp reports whether a VM is to take the host for lost now.
func (c *Call) ShouldGiveUp(now time.Duration, s Stake) bool {
	return c.hasTimedOut && now >= c.timeoutAt+c.choosePatience(s)
}

// choosePatience returns how long after the timeout a VM waits before it gives the host up. The
// host with the better copy waits less, and so claims first. While the witness is silent, the VM
// waits as it would for a living host, because no claim could succeed.
func (c *Call) choosePatience(s Stake) time.Duration {
	// Both hosts apply these rules to each other's signs. For example, if only the link between
	// them fails, the primary claims after Hold and wins before the secondary's 2*Hold have passed.
	// If the primary's host has died, the secondary claims at the timeout.
	isPaired := s.Partner == c.host
	isUnreachable := isPaired && s.LostCards > 0 && s.LostCards >= s.Cards // on all network cards
	lostThere, hasCopyThere := c.sign.Copies[s.VM]
	switch canCompare := isPaired && c.IsAlive(); {
	case isUnreachable && !canCompare:
		return 2 * Hold // no client gains by haste, and the other host may only be slow
	case c.isMissed, canCompare && (!hasCopyThere || lostThere > s.LostCards):
		// The other host shows no life, or it has no copy, or more of its network cards are lost.
		return 0
	case s.IsSecondary, canCompare && lostThere < s.LostCards:
		// The other host goes first: this host has only the secondary, or has more lost network
		// cards.
		return 2 * Hold
	}
	return Hold
}
