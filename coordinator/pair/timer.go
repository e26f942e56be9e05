package pair

import (
	"slices"
	"time"
)

// timer names what a Tick may bring about. Each is set within a state and
// forgotten when the state is left, but for those in lasting.
type timer uint8

const (
	timerPoll      timer = iota // read the record again
	timerPhase                  // limit of the present step
	timerRetry                  // try something again
	timerIdle                   // next checkpoint without another reason
	timerRetrigger              // QEMU has not stopped for a checkpoint
	timerSuspect                // say that the secondary is no longer fed
	timerGrace                  // the guest has had its time to shut down
	timerSwitch                 // limit of a step of a planned change of roles
	timerForce                  // write what was forced into the record
	timerBehind                 // the other node knows a newer record than this one
	timerQuit                   // the arbiter has had its time to take in that colod ends
	timerHalt                   // ask QEMU why the VM is stopped
	timerHandover               // the next look at a handover; set anew after every event
	timerOff                    // the guest has switched itself off, and nobody has reset it
	timerFree                   // ask a VM again to leave COLO that did not answer
	timerNetwork                // the present state of the clients' network counts
	timerCrash                  // decide about a crashed guest
	timerNetTry                 // try again to give the guest to the node that clients reach
	timerPress                  // press the power button again
	timerHeld                   // refuse a shutdown that has waited for a change of roles
	timerOwner                  // a protected primary looks whether the record is still its own
	timerWish                   // the next step of an orderly restart; set anew after every event
	timerRemedy                 // the witness or the secondary has had its time to answer a remedy
	timerWaiver                 // the witness has had its time to answer a claim
	numTimers
)

// lasting are the timers that survive changes of state.
var lasting = [...]timer{
	timerGrace, timerSwitch, timerForce, timerBehind, timerQuit, timerHalt, timerOff, timerFree, timerNetwork, timerCrash, timerNetTry,
	timerPress, timerOwner,
}

// clock holds the time of the last Tick, and the timers.
type clock struct {
	now       time.Duration
	deadlines [numTimers]time.Duration // when each timer expires; 0 = not set
}

// isSet reports whether timer t is running.
func (c *clock) isSet(t timer) bool { return c.deadlines[t] != 0 }

// clearStateTimers stops all timers but the lasting ones and those in keep.
func (c *clock) clearStateTimers(keep ...timer) {
	for t := range numTimers {
		if !slices.Contains(lasting[:], t) && !slices.Contains(keep, t) {
			c.clear(t)
		}
	}
}

// set starts timer t, which expires after d.
func (c *clock) set(t timer, d time.Duration) {
	at := c.now + d
	if at <= 0 {
		at = 1
	}
	c.deadlines[t] = at
}

// clear stops timer t.
func (c *clock) clear(t timer) { c.deadlines[t] = 0 }

// nextDeadline returns when the next timer expires, or 0.
func (c *clock) nextDeadline() time.Duration {
	var min time.Duration
	for _, at := range c.deadlines {
		if at != 0 && (min == 0 || at < min) {
			min = at
		}
	}
	return min
}

// popExpired stops and returns the earliest timer that has expired.
func (c *clock) popExpired() (timer, bool) {
	best := numTimers
	for t, at := range c.deadlines {
		if at != 0 && at <= c.now && (best == numTimers || at < c.deadlines[best]) {
			best = timer(t)
		}
	}
	if best == numTimers {
		return 0, false
	}
	c.deadlines[best] = 0
	return best, true
}
