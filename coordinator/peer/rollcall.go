package peer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"colod/coordinator/witness/rollcall"
)

// This file runs the roll calls of package rollcall. When a host's heartbeats are late, both hosts
// write signs of life to the witness, and so learn whether the other host is dead or only cut off.
// Package rollcall decides when each VM gives the host up. This file gives it the clock and the
// witness, and passes its decisions to the VMs' drivers (see Waiter).
//
// A roll call goes like this:
//   - It opens after half of the heartbeats' timeout (noteLateness), and the exchange of signs
//     begins.
//   - The heartbeats time out (takeTimeout). If the other host has written no new sign, it counts
//     as dead, and the VMs normally give it up at once.
//   - If its signs keep changing, only the link has failed. Each VM then waits for up to two holds,
//     so that a short stall ends no protection. The host with the better copy waits less, and so
//     claims the VM's ownership record first.
//
// The core is the rollcall.Call, which does no I/O. The board is the place at the witness where the
// signs of life are written. A hold is the time for which a VM keeps its session with a silent host
// that is still alive (rollcall.Hold, 2 s). A stake is what one VM has on this host: its role,
// whether its copy could continue, and how many of its network cards no client reaches.

// callLook is how often an open roll call is evaluated when no event arrives.
const callLook = 4 * time.Millisecond

// rollCall carries out one rollcall.Call. It delays the report to each VM's driver that the host is
// lost.
type rollCall struct {
	set   *Set
	other *otherHost
	began time.Time
	ctx   context.Context // ends with the call
	stop  context.CancelFunc

	// mu is held while drivers are informed, so that none is informed after the call's end.
	mu         sync.Mutex
	core       *rollcall.Call
	reason     string // of the heartbeats' timeout; "" before it
	hasGivenUp bool   // at least one VM has given the host up
	isLost     bool   // all VMs have given the host up
}

// noteLateness opens a roll call when a host's heartbeats are late, and ends it when they are back.
// There is no roll call with a host that has not announced that it takes part. Each VM then claims
// its ownership record as soon as the heartbeats time out.
func (s *Set) noteLateness(host string, isLate bool) {
	s.endCall(host)
	o := s.find(host)
	if !isLate || o == nil || !s.Peer(host).HasRollCall() {
		return
	}
	c := &rollCall{set: s, other: o, began: time.Now(), core: rollcall.Open(0, host, s.cfg.Heartbeat.Timeout.D())}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.other.call.Store(c)
	go c.run()
}

// findCall returns the open call for a host, or nil.
func (s *Set) findCall(host string) *rollCall {
	if o := s.find(host); o != nil {
		return o.call.Load()
	}
	return nil
}

// endCall ends the roll call for a host, if one is open. It logs a stall that has cost no VM its
// protection.
func (s *Set) endCall(host string) {
	if c := s.findCall(host); c != nil && c.end() {
		s.log.Warn().Str("peer", host).Dur("took_ms", time.Since(c.began)+s.cfg.Heartbeat.Timeout.D()/2).
			Msg("the link to the other host has stalled and works again; the VMs have kept their protection")
	}
}

// LoseUnlessAlive reports a host as lost without further waiting, if its heartbeats have timed out
// and it gives the witness no sign of life. It is called before a fencing command runs, and before
// colod ends its drivers.
func (s *Set) LoseUnlessAlive(host string) {
	c := s.findCall(host)
	if c == nil {
		return
	}
	c.mu.Lock()
	reason, isLost := c.reason, c.reason != "" && !c.core.IsAlive()
	c.isLost = c.isLost || isLost
	c.mu.Unlock()
	if isLost {
		c.other.link.Lost(reason)
	}
}

// IsInDoubt reports whether a host may be dead, although its loss has not been reported to the
// drivers.
func (s *Set) IsInDoubt(host string) bool { return s.findCall(host) != nil }

// end ends the roll call. It reports whether the call has bridged a timeout of the heartbeats,
// without any VM giving the host up.
func (c *rollCall) end() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stop()
	return c.other.call.CompareAndSwap(c, nil) && c.reason != "" && !c.hasGivenUp && !c.isLost
}

// run evaluates the roll call regularly until it ends. If package heartbeat reports neither a
// timeout nor a recovery, run declares the timeout itself.
func (c *rollCall) run() {
	defer c.end()
	tick := time.NewTicker(callLook)
	defer tick.Stop()
	// Count ticks instead of reading the clock, so that a pause of colod itself does not count as
	// silence of the other host.
	for waited := time.Duration(0); c.ctx.Err() == nil; waited += callLook {
		c.step(func(now time.Duration) {
			if c.reason == "" && waited > c.set.cfg.Heartbeat.Timeout.D()+SteadyTimeout {
				c.reason = "its heartbeats are late, and nothing more is known of them"
				c.core.TakeTimeout(now)
			}
		})
		<-tick.C
	}
}

// takeTimeout passes a timeout of the heartbeats to the core, which counts the hold from stalledAt.
// HeardAt is when the last frame came over the link's connection, and not a heartbeat. If no frame
// has come since the last hold began, that hold continues. Otherwise heartbeats that come and go
// could begin one hold after another, while the connection carries nothing.
func (c *rollCall) takeTimeout(reason string) {
	o := c.other
	if !o.stalledAt.After(o.link.HeardAt()) {
		o.stalledAt = time.Now()
	}
	c.step(func(time.Duration) {
		c.reason = reason
		c.core.TakeTimeout(o.stalledAt.Sub(c.began))
	})
}

// step gives the core an event, and does what follows from it.
func (c *rollCall) step(event func(now time.Duration)) {
	c.mu.Lock()
	now, wasLost := time.Since(c.began), c.isLost
	event(now)
	reason := c.reason
	if c.core.IsAlive() {
		reason += ", but it still reaches the witness"
	}
	if c.ctx.Err() == nil {
		c.isLost = c.isLost || c.tellVMs(now, reason)
		// A host that is alive still needs this host's signs of life to time its own wait, so the
		// call then continues until it is over.
		if c.isLost && (!c.core.IsAlive() || c.core.IsOver(now)) {
			c.stop()
		} else if c.core.BeginExchange(now) {
			go c.exchangeSigns()
		}
	}
	isNews := c.isLost && !wasLost
	c.mu.Unlock()
	if isNews { // outside c.mu, because the link calls endCall with its own lock held
		c.other.link.Lost(reason)
	}
}

// tellVMs reports the host's loss to each driver whose wait is over. It returns whether that is
// true of all drivers.
func (c *rollCall) tellVMs(now time.Duration, reason string) bool {
	// The empty stake stands for a VM of which this host has nothing, so a host without drivers
	// waits too.
	areAllDue := c.core.ShouldGiveUp(now, rollcall.Stake{})
	for _, vm := range c.set.handler.ListWaiters() {
		if !c.core.ShouldGiveUp(now, vm.Stake()) {
			areAllDue = false
			continue
		}
		// A driver learns of the host's return only from a new connection, so cut the present one.
		if !c.hasGivenUp {
			c.hasGivenUp = true
			c.other.link.Cut(reason)
		}
		vm.Down(c.other.listed.Name, reason)
	}
	return areAllDue
}

// exchangeSigns writes this host's sign of life to the witness, and gives the other host's sign to
// the core.
func (c *rollCall) exchangeSigns() {
	own := rollcall.Sign{Stamp: rand.Text(), Copies: map[string]int{}}
	for _, vm := range c.set.handler.ListWaiters() {
		if s := vm.Stake(); s.HasCopy {
			own.Copies[s.VM] = s.LostCards
		}
	}
	text, _ := json.Marshal(own) // cannot fail for strings and numbers
	text, err := c.set.witness.ExchangeSigns(c.ctx, c.set.cfg.Node, c.other.listed.Name, text)
	var theirs rollcall.Sign
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &theirs)
	}
	c.step(func(now time.Duration) {
		if err != nil {
			c.core.TakeFailure(now)
		} else {
			c.core.TakeSign(now, theirs)
		}
	})
}
