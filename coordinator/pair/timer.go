package pair

import (
	"slices"
	"time"
)

// timer names one of the pair machine's deadlines. The machine has no clock of its own, so a timer
// expires when a Tick brings a time at or after its deadline. A change of state stops all timers
// but those in lasting. "The record" is the ownership record.
type timer uint8

const (
	timerPoll      timer = iota // read the record again
	timerPhase                  // limit of the present step
	timerRetry                  // try something again
	timerIdle                   // next checkpoint without another reason
	timerRetrigger              // QEMU has not stopped for a checkpoint
	timerSuspect                // report that the secondary no longer receives the VM's state
	timerGrace                  // the VM's grace period for a shutdown is over
	timerSwitch                 // limit of a step of a planned change of roles
	timerForce                  // write a forced takeover or start into the record
	timerBehind                 // read the record again, because another host knows a newer one
	timerQuit                   // limit for recording at the witness that colod ends
	timerHalt                   // ask QEMU why the VM is stopped
	timerHandover               // check the handover; set again after every event
	timerOff                    // the VM has switched itself off, and nobody has reset it
	timerFree                   // ask a QEMU that did not answer to leave COLO again
	timerNetwork                // a change of the clients' network has lasted long enough to count
	timerCrash                  // decide about a crashed operating system
	timerNetTry                 // try again to give the VM to the host that clients reach
	timerPress                  // press the power button again
	timerHeld                   // refuse a shutdown that has waited for a change of roles
	timerOwner                  // a protected primary checks that the record is still its own
	timerWish                   // next step of an orderly restart; set again after every event
	timerRemedy                 // limit for the witness or the secondary to answer a remedy
	timerWaiver                 // limit for the witness to answer a claim; see waived.go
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
