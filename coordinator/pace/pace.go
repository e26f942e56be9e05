// Package pace decides how long a guest in lock-step may run before a checkpoint is taken in the background, so that changed memory
// does not pile up: the checkpoint that a divergence asks for stops the guest for as long as it takes to send what has changed. It
// also keeps each checkpoint within a longest pause. It is pure: times and measurements come in.
package pace

import (
	"cmp"
	"time"
)

// Config of a pair.
type Config struct {
	// Idle is the longest time without a checkpoint; 0: none.
	Idle time.Duration
	// Limit is how much changed memory may wait for a checkpoint, bytes; 0: any amount.
	Limit uint64
	// MaxPause is the longest that a checkpoint should take; 0: any time. It goes before the share of time that checkpoints may take.
	MaxPause time.Duration
}

const (
	// share bounds what background checkpoints may cost: they are at least so many times their own length apart (1 %).
	share = 100
	// shortest is the least time between two of them.
	shortest = 200 * time.Millisecond
	// mostBase is the most state that counts as that of devices. A busy guest may never have a checkpoint that shows how little it is.
	mostBase = 1 << 20
	// Up to this part of the longest pause, the time from the request to the guest's stop is a usual part of a checkpoint.
	usualRequestPart = 5
	// most is what an interval that no bound asks for counts as, so that it can be compared.
	most = 24 * time.Hour
)

// Controller decides for one pair; its zero value has no bounds. See New.
type Controller struct {
	cfg   Config
	last  time.Duration // end of the newest checkpoint
	known bool          // last and base are
	base  uint64        // least state of a checkpoint so far: what one carries however little has changed
	after time.Duration // what output waited for the secondary after checkpoints, lately
	next  time.Duration // by the changed memory and the share of time

	bound   pauseBound
	details Details // of the checkpoint that comes next
	paused  float64 // share of the time, lately
}

// New makes a controller.
func New(cfg Config) *Controller {
	return &Controller{cfg: cfg, next: cfg.Idle, bound: pauseBound{longest: cfg.MaxPause, perByte: assumedPerByte, wire: assumedPerByte}}
}

// Checkpoint tells of a checkpoint that ended at now and carried so many bytes of state; cost is what checkpoints cost at present,
// from the request to the release, and after how long output waited for the secondary after the one before: an emulated guest
// translates all its code anew when it was loaded, which costs its client more than the stop does.
func (c *Controller) Checkpoint(now time.Duration, bytes uint64, cost, after time.Duration) {
	c.after = max(after, c.after*3/4)
	ran := now - c.last - cost
	first := !c.known
	c.last, c.known = now, true
	if first || bytes < c.base {
		c.base = bytes
	}
	if first {
		return
	}
	// A secondary that is slow to stop says nothing about the cost of memory, and the guest runs meanwhile.
	late := min(max(c.details.Request-c.cfg.MaxPause/usualRequestPart, 0), cost)
	c.bound.observe(max(ran, 0)+late, float64(bytes-min(c.base, mostBase)), cost-late)
	c.bound.learnWire(float64(cmp.Or(c.details.Wire, bytes)), cost-late)
	c.paused += (float64(cost-late)/float64(max(ran, 0)+cost+1) - c.paused) / 4
	if c.cfg.Limit == 0 {
		return
	}
	idle := cmp.Or(c.cfg.Idle, most)
	// A guest that changes the same memory again and again changes less in a longer time than in proportion: then the next
	// checkpoint is smaller than expected, and the interval grows by itself.
	d := idle
	if changed := bytes - c.base; changed > 0 {
		if want := max(ran, time.Millisecond).Seconds() * float64(c.cfg.Limit) / float64(changed); want < idle.Seconds() {
			d = time.Duration(want * float64(time.Second))
		}
	}
	d = min(max(d, share*(cost+c.after), shortest), idle)
	if d == most {
		d = 0
	}
	c.next = d
}

// Details are what may be known of a checkpoint besides its size and cost.
type Details struct {
	Request time.Duration // the part of the cost that passed before the guest was paused
	Wire    uint64        // bytes that crossed the network; 0: all of the state
}

// SetDetails comes before [Controller.Checkpoint].
func (c *Controller) SetDetails(d Details) { c.details = d }

// SetRewritten tells which share of the memory that the guest changes it had changed shortly before, too: 0 to 1.
func (c *Controller) SetRewritten(share float64) { c.bound.rewritten = share }

// Interval is how long the guest may run from the newest checkpoint on; 0: without bound.
func (c *Controller) Interval() time.Duration { return c.Bound(c.next) }

// Bound shortens an interval to what the longest pause allows. 0 stands for an interval without end.
func (c *Controller) Bound(interval time.Duration) time.Duration {
	if b := c.bound.interval; b != 0 && (interval == 0 || b < interval) {
		return b
	}
	return interval
}

// Allowed is how many bytes the guest may change before a checkpoint is due at once, whatever the interval; 0: any amount.
func (c *Controller) Allowed() uint64 {
	if c.cfg.MaxPause == 0 {
		return 0
	}
	return uint64(c.bound.allowedBytes(partRewritten))
}

// Slowed is the share of time that checkpoints took lately, if the longest pause makes that more than twice their usual share. Otherwise it is 0.
func (c *Controller) Slowed() float64 {
	if c.Interval() == c.next || c.paused < 2.0/share {
		return 0
	}
	return c.paused
}
