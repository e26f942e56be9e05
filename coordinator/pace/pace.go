// Package pace decides how long a guest in lock-step may run before a checkpoint is taken in the background, so that changed memory
// does not pile up: the checkpoint that a divergence asks for holds output for as long as it takes to send what has changed. It
// also keeps each checkpoint within a longest pause, as far as the guest can afford that. It is pure: times and measurements come in.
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
	// MaxPause is the longest that a checkpoint should take; 0: any time.
	MaxPause time.Duration
	// MaxSlowdown is the share of time that MaxPause may cost, beyond what checkpoints take without
	// it: up to 1; 0: a tenth. Past that, pauses get longer.
	MaxSlowdown float64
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
	// zeroWeight is for how many bytes a page of zeros counts. It never crosses the network, and both
	// QEMUs together need a quarter of the time that they need for another page.
	zeroWeight = 1024
	// mostAhead is the part of its planned run that a guest may spend ahead of the secondary. Output flows only in the rest.
	mostAhead = 0.6
	// The secondary lacks the pages of that part. So it is smaller while digests find one page in equalPart.
	mostAheadEqual, equalPart = 0.15, 4
	// However far the guest has run ahead, the secondary gets this part of the longest pause to respond.
	catchUpPart = 5
)

// Controller decides for one pair; its zero value has no bounds. See New.
type Controller struct {
	// Relaxed says that the interval is longer than MaxPause asks for, because of MaxSlowdown. Only the controller sets it.
	Relaxed bool
	// Brakes says that the guest must stay paused until the next checkpoint is loaded. It would change
	// more meanwhile than the one after that may carry. Only the controller sets it.
	Brakes bool

	cfg   Config
	last  time.Duration // end of the newest checkpoint
	ahead time.Duration // for how long the guest had run by then
	known bool          // last and base are
	base  uint64        // least state of a checkpoint so far: what one carries however little has changed
	after time.Duration // what output waited for the secondary after checkpoints, lately
	next  time.Duration // by the changed memory and the share of time

	bound   pauseBound
	price   priceLimit
	details Details // of the checkpoint that comes next
	paused  float64 // share of the time, lately
}

// New makes a controller.
func New(cfg Config) *Controller {
	return &Controller{
		cfg: cfg, next: cfg.Idle,
		bound: pauseBound{longest: cfg.MaxPause, perByte: assumedPerByte, wire: assumedPerByte},
		price: newPriceLimit(cmp.Or(cfg.MaxSlowdown, defaultSlowdown)),
	}
}

// Checkpoint tells of a checkpoint that ended at now and carried so many bytes of state; cost is what checkpoints cost at present,
// from the request to their end, and after how long output waited for the secondary after the one before: an emulated guest
// translates all its code anew when it was loaded, which costs its client more than the stop does.
func (c *Controller) Checkpoint(now time.Duration, bytes uint64, cost, after time.Duration) {
	c.after = max(after, c.after*3/4)
	ran := now - c.last - cost + c.ahead
	first := !c.known
	c.last, c.known, c.ahead = now, true, min(c.details.Ahead, cost)
	if first || bytes < c.base {
		c.base = bytes
	}
	if first {
		return
	}
	// A secondary that is slow to stop says nothing about the cost of memory, and the guest runs meanwhile.
	late := min(max(c.details.Request-c.cfg.MaxPause/usualRequestPart, 0), cost)
	zeros := c.details.Zeros * zeroWeight
	t := c.describeTurn(max(ran, 0)+late, cost-late, float64(bytes-min(c.base, mostBase)+zeros))
	c.bound.observe(t.ran, t.changed, t.cost)
	c.bound.learnWire(float64(cmp.Or(c.details.Wire, bytes)), t.cost)
	c.paused += (divide(t.lost, t.ran+t.lost) - c.paused) / 4
	if c.cfg.Limit != 0 {
		c.next = c.computeUsual(ran, bytes-c.base+zeros, cost)
	}
	if c.cfg.MaxPause != 0 {
		c.price.observe(t, &c.bound, cmp.Or(c.details.Usual, c.next, most))
		c.Relaxed = c.price.least != 0
		part := mostAhead
		if c.details.Equal > bytes/equalPart {
			part = mostAheadEqual
		}
		c.Brakes = t.cost > scale(c.boundRun(most), part)
	}
}

// describeTurn compares a turn with what the controller had planned for it.
func (c *Controller) describeTurn(ran, cost time.Duration, changed float64) turn {
	usual := cmp.Or(c.details.Usual, c.next, most)
	t := turn{
		ran: ran, cost: cost, lost: max(cost-c.ahead, 0), changed: changed, fresh: float64(c.details.Fresh),
		horizon: cmp.Or(c.details.Usual, c.cfg.Idle, saveFor), full: ran >= scale(usual, onTime),
	}
	// The sampler's count is an estimate, so it may have asked at half of what is allowed.
	t.cut = !t.full && !c.details.Forced && (ran >= scale(c.boundRun(usual), onTime) || changed >= float64(c.Allowed())/2)
	return t
}

// computeUsual returns the interval without a bound.
func (c *Controller) computeUsual(ran time.Duration, changed uint64, cost time.Duration) time.Duration {
	idle := cmp.Or(c.cfg.Idle, most)
	// A guest that changes the same memory again and again changes less in a longer time than in proportion: then the next
	// checkpoint is smaller than expected, and the interval grows by itself.
	d := idle
	if changed > 0 {
		if want := max(ran, time.Millisecond).Seconds() * float64(c.cfg.Limit) / float64(changed); want < idle.Seconds() {
			d = time.Duration(want * float64(time.Second))
		}
	}
	d = min(max(d, share*(cost+c.after), shortest), idle)
	if d == most {
		return 0
	}
	return d
}

// Details are what may be known of a checkpoint besides its size and cost.
type Details struct {
	Request time.Duration // the part of the cost that passed before the guest was paused
	Ahead   time.Duration // the part of the cost that passed after it had resumed
	Wire    uint64        // bytes that crossed the network; 0: all of the state
	Equal   uint64        // bytes that the secondary had already
	Zeros   uint64        // pages of zeros, which take only nine bytes of the state each
	Forced  bool          // it would have come without a bound too, such as for a divergence
	// Usual is the interval that the checkpoint would have had without a bound, if that is not the controller's: the one of epochs.
	Usual time.Duration
	// Fresh is the changed memory that would have been sent without a bound too, in bytes. A page
	// counts in the proportion of the guest's run time since its last change to Usual, or else to
	// Config.Idle, or else to 10 s, and at most once. It counts once if a Forced checkpoint lies between,
	// and not at all if the checkpoint before had it.
	Fresh uint64
}

// SetDetails comes before [Controller.Checkpoint].
func (c *Controller) SetDetails(d Details) { c.details = d }

// SetRewritten tells which share of the memory that the guest changes it had changed shortly before, too: 0 to 1.
func (c *Controller) SetRewritten(share float64) { c.bound.rewritten = share }

// Interval is how long the guest may run from the end of the newest checkpoint on; 0: without bound.
func (c *Controller) Interval() time.Duration { return c.Bound(c.next) }

// Bound shortens an interval to what the longest pause allows and the guest can afford. 0 stands for an interval without end.
func (c *Controller) Bound(interval time.Duration) time.Duration {
	run := c.boundRun(most)
	if left := max(run-c.ahead, min(run, c.cfg.MaxPause/catchUpPart)); run < most && left < cmp.Or(interval, most) {
		return left
	}
	return interval
}

// boundRun is Bound for the guest's whole run, which begins when it resumes.
func (c *Controller) boundRun(interval time.Duration) time.Duration {
	if b := max(c.bound.interval, c.price.least); c.bound.interval != 0 && b < cmp.Or(interval, most) {
		return b
	}
	return interval
}

// Allowed is how many bytes the guest may change before a checkpoint is due at once, whatever the interval; 0: any amount.
func (c *Controller) Allowed() uint64 {
	if c.cfg.MaxPause == 0 {
		return 0
	}
	allowed := c.bound.allowedBytes(partRewritten)
	if c.Relaxed {
		allowed = max(allowed, min(c.price.allowed, 1<<50))
	}
	return uint64(allowed)
}

// Slowed is the share of time that the guest was paused lately, if the longest pause makes that more than twice their usual share. Otherwise it is 0.
func (c *Controller) Slowed() float64 {
	if c.Interval() == c.next || c.paused < 2.0/share {
		return 0
	}
	return c.paused
}
