package pair

import (
	"slices"
	"time"
)

// chooser tracks the search for a secondary, and the failures that delay the next attempt. The
// driver picks the host, as its answer to the action Choose (choice.go). A host is sick if its disk
// or processor is so slow that the VM waits for it (sick.go). Silent and slow secondaries are
// forgotten after restartMemory (machine.go).
type chooser struct {
	cfg   *Config
	out   *outbox
	clock *clock
	peers *peerSet

	op      uint64 // the awaited Choose; 0 = none
	asked   bool   // an operator asked for a secondary
	restore bool   // protect even without AutoProtect, because colod itself gave protection up

	// the last attempt failed, so a host that becomes ready prompts another
	none         bool
	failed       []string      // hosts with which protection failed lately, the latest last
	failures     int           // attempts that failed in a row
	permanentErr string        // why protection is not retried automatically
	broken       brokenStream  // the last attempt or session that has failed
	silent       int           // secondaries that were given up lately because they sent nothing
	silentAt     time.Duration // when the last silent secondary was given up
	// secondaries that were given up lately because they held the VM back
	slow         int
	restsUntil   time.Duration // when the last slow secondary may be tried again
	staysUntil   time.Duration // when the VM may next leave this host because the host is sick
	sickPart     sickPart      // the slow part of the secondary's host
	starved      string        // why a copy would harm the VM, until starvedUntil
	starvedUntil time.Duration
}

// longestRest is the bound of restSlowSecondary, in units of RetryMax.
const longestRest = 16

// restSlowSecondary counts a slow secondary, and returns how long it is left out. That time begins
// at RetryMax, where other waits end, because each attempt slows the VM again.
func (c *chooser) restSlowSecondary() time.Duration {
	rest := doubled(c.cfg.RetryMax, longestRest*c.cfg.RetryMax, c.slow)
	if c.clock.now-c.restsUntil > restartMemory {
		c.slow, rest = 0, c.cfg.RetryMax
	}
	c.slow, c.restsUntil, c.none = c.slow+1, c.clock.now+rest, true
	return rest
}

// countSilentSecondary lengthens the backoff, because a secondary's copy of the VM or its disk has
// stopped answering.
func (c *chooser) countSilentSecondary() {
	if c.clock.now-c.silentAt > restartMemory {
		c.silent = 0
	}
	c.silent, c.silentAt = c.silent+1, c.clock.now
}

// begin asks the driver to choose a secondary. asked is true if an operator wants one.
func (c *chooser) begin(asked bool) {
	if c.op != 0 {
		c.asked = c.asked || asked
		return
	}
	c.op, c.asked = c.out.newOp(), asked
	c.out.emit(c.describe())
}

// describe returns the awaited Choose, with the present state of the hosts.
func (c *chooser) describe() Choose {
	return Choose{Op: c.op, Ready: c.peers.listReady(), Last: append([]string(nil), c.failed...), Unreached: c.peers.listUnreachable()}
}

// demote remembers that protection failed with the host, so that it is tried after all others.
func (c *chooser) demote(host string) {
	c.forgive(host)
	c.failed = append(c.failed, host)
}

// forgive forgets that protection failed with the host.
func (c *chooser) forgive(host string) {
	c.failed = slices.DeleteFunc(c.failed, func(n string) bool { return n == host })
}

// backoff returns the wait before the next attempt to protect the VM, which doubles with each
// failure. how is the way in which this host became the only primary: TakeOver if it was the
// secondary, and Released if it was the primary and has lost its secondary.
func (c *chooser) backoff(how How) time.Duration {
	isUntried := func(host string) bool { return !slices.Contains(c.failed, host) }
	// A slow secondary is left out for its whole rest, unless another host is ready to be tried.
	if rest := c.restsUntil - c.clock.now; rest > 0 && !slices.ContainsFunc(c.peers.listReady(), isUntried) {
		return rest
	}
	n := c.failures // or the number of silent secondaries, if that is higher and recent
	if c.clock.now-c.silentAt <= restartMemory {
		n = max(n, c.silent)
	}
	if n > 0 {
		return doubled(c.cfg.RetryMin, c.cfg.RetryMax, n-1)
	}
	switch how {
	case TakeOver: // clients get the output and the responses that have waited, before a copy begins
		return c.cfg.SettleWait / settleSteps
	case Released: // this also paces a secondary that fails each time it has become protected
		return c.cfg.SettleWait
	}
	return 0
}

// settleSteps is how often within SettleWait a new primary's host looks whether the other hosts are
// ready after a takeover.
const settleSteps = 5

// areAllReady reports whether some host could run a secondary, and every connected host could.
func (c *chooser) areAllReady() bool {
	ready := c.peers.listReady()
	return len(ready) > 0 && !slices.ContainsFunc(c.peers.order, func(host string) bool { return c.peers.isUp(host) && !slices.Contains(ready, host) })
}
