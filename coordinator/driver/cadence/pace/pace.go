// Package pace decides how long a VM in lockstep may run before a checkpoint is taken in the
// background. Such checkpoints keep changed memory from piling up. That matters because the
// checkpoint after a divergence holds output until all changed memory is sent.
//
// The package also keeps each checkpoint within a longest pause (bound.go), as far as the VM can
// afford that (price.go). It is pure: times and measurements are passed in. Package cadence uses
// it.
package pace

import (
	"cmp"
	"time"
)

// The "bound" is Config.MaxPause, and the "usual" interval is the one that would apply without it.
// A turn is one run of the VM with the checkpoint at its end (price.go). The state is the memory
// and device data that a checkpoint carries. The sampler (package cadence) estimates between
// checkpoints how much memory has changed.
//
// After each checkpoint, the controller chooses the next interval in three steps:
//   - computeUsual finds the time in which the VM changes Config.Limit bytes. It lengthens that
//     time until checkpoints cost at most 1 % of it, but never beyond Config.Idle.
//   - c.bound shortens the interval, so that the next checkpoint stays within the bound.
//   - c.price lengthens it again, at most to the usual interval, if the additional checkpoints slow
//     the VM by more than Config.MaxSlowdown. c.price.least is the shortest interval that the VM
//     can afford.
//
// For example, Limit is 64 MiB, and the VM changes 16 MiB per second. The first step yields 4 s if
// a checkpoint costs 20 ms, and 10 s if it costs 100 ms.

// Config holds the settings of one VM.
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
	// share bounds what background checkpoints may cost: they are at least so many times their own
	// length apart (1 %).
	share = 100
	// shortest is the least time between two background checkpoints.
	shortest = 200 * time.Millisecond
	// mostBase is the most state of a checkpoint that counts as device state, and not as changed
	// memory. A busy VM may never have a checkpoint that shows how small its device state is.
	mostBase = 1 << 20
	// The time from the request until the VM is paused counts as a usual part of a checkpoint, up
	// to 1/usualRequestPart of the longest pause.
	usualRequestPart = 5
	// most stands for an interval without end, so that such an interval can be compared with
	// others.
	most = 24 * time.Hour
	// zeroWeight is for how many bytes a page of zeros counts. It never crosses the network, and
	// both QEMUs together need a quarter of the time that they need for another page.
	zeroWeight = 1024
	// A VM "runs ahead" when it resumes before the secondary has loaded the checkpoint. mostAhead
	// is the part of its planned run that it may spend so. Output flows only in the rest.
	mostAhead = 0.6
	// The secondary lacks the pages that the VM changes while it runs ahead. So that part is only
	// mostAheadEqual while digests show that the secondary already has one page in equalPart, and
	// the VM needs them: the network could not carry all of its changes within mostAhead of its
	// run. That holds for a file that is read into memory, but not for a usual upload.
	mostAheadEqual, equalPart = 0.15, 4
	// A higher cost of the pages that the secondary lacks is learned over about so many checkpoints.
	unaidedMemory = 16
	// However far the VM has run ahead, the secondary gets 1/catchUpPart of the longest pause to
	// respond.
	catchUpPart = 5
)

// Controller decides for one VM; its zero value has no bounds. See New.
type Controller struct {
	// Relaxed says that the interval is longer than MaxPause asks for, because of MaxSlowdown. Only
	// the controller sets it.
	Relaxed bool
	// Brakes says that the VM must stay paused until the next checkpoint is loaded. Otherwise it
	// would change more meanwhile than the following checkpoint may carry. Only the controller sets
	// it.
	Brakes bool

	cfg   Config
	last  time.Duration // end of the newest checkpoint
	ahead time.Duration // for how long the VM had run by then
	known bool          // last and base are set
	// the least state that a checkpoint has carried so far, which it carries however little has
	// changed
	base  uint64
	after time.Duration // how long output waited for the secondary after checkpoints, lately
	cost  time.Duration // of the newest checkpoint
	// the interval without a bound, from the changed memory and the share of time
	next time.Duration

	bound   pauseBound
	price   priceLimit
	details Details // of the checkpoint that comes next
	paused  float64 // share of the time in which the VM was paused, lately
	// What a byte costs that the secondary lacks, in nanoseconds; 0: not known. Unlike bound.wire,
	// it also shows a network that is slower than assumedPerByte.
	unaided float64
}

// New makes a controller.
func New(cfg Config) *Controller {
	return &Controller{
		cfg: cfg, next: cfg.Idle,
		bound: pauseBound{longest: cfg.MaxPause, perByte: assumedPerByte, wire: assumedPerByte},
		price: newPriceLimit(cmp.Or(cfg.MaxSlowdown, defaultSlowdown)),
	}
}

// Checkpoint notes a checkpoint that ended at now and carried so many bytes of state. cost is what
// checkpoints cost at present, from the request to their end. after is how long output waited for
// the secondary after the previous checkpoint. An emulated secondary translates all its code again
// after it has loaded a checkpoint, which costs the client more than the pause does.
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
	// A secondary that is slow to stop says nothing about the cost of memory, and the VM runs
	// meanwhile.
	late := min(max(c.details.Request-c.cfg.MaxPause/usualRequestPart, 0), cost)
	zeros := c.details.Zeros * zeroWeight
	t := c.describeTurn(max(ran, 0)+late, cost-late, float64(bytes-min(c.base, mostBase)+zeros))
	c.bound.observe(t.ran, t.changed, t.cost)
	sent := float64(cmp.Or(c.details.Wire, bytes))
	c.bound.learnWire(sent, t.cost)
	c.learnUnaided(t, sent)
	c.paused += (divide(t.lost, t.ran+t.lost) - c.paused) / 4
	if c.cfg.Limit != 0 {
		c.next = c.computeUsual(ran, bytes-c.base+zeros, cost)
	}
	if c.cfg.MaxPause != 0 {
		c.price.observe(t, &c.bound, cmp.Or(c.details.Usual, c.next, most))
		c.Relaxed = c.price.least != 0
		c.Brakes = c.needsBrake(t, bytes)
	}
	c.cost = t.cost
}

// needsBrake reports whether the VM would run ahead for too much of its planned run, after a turn
// whose checkpoint has carried so many bytes.
func (c *Controller) needsBrake(t turn, bytes uint64) bool {
	cost, part := t.cost, mostAhead
	switch isCarried := t.changed*cmp.Or(c.unaided, assumedPerByte) <= mostAhead*float64(t.ran); {
	case isCarried:
		cost = min(cost, c.cost) // a busy host causes a single long checkpoint
	case c.details.Equal > bytes/equalPart:
		part = mostAheadEqual
	}
	return cost > scale(c.boundRun(most), part)
}

// learnUnaided learns from a turn whose checkpoint has sent so many bytes over the network. Only a
// large checkpoint that digests have helped little shows the network's speed. A lower cost counts
// at once, and a higher cost only in part, because the host may have been busy.
func (c *Controller) learnUnaided(t turn, sent float64) {
	if sent > max(leastAllowed, t.changed/2) {
		seen := float64(t.cost) / sent
		before := cmp.Or(c.unaided, seen)
		c.unaided = min(seen, before+(seen-before)/unaidedMemory)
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
	// The bound has cut the turn short if nothing else ended it, and the VM has used up either the
	// time or the changed memory that the bound allows.
	t.cut = !t.full && !c.details.Forced && (ran >= scale(c.boundRun(usual), onTime) || changed >= float64(c.Allowed())/2)
	return t
}

// computeUsual returns the interval without a bound.
func (c *Controller) computeUsual(ran time.Duration, changed uint64, cost time.Duration) time.Duration {
	idle := cmp.Or(c.cfg.Idle, most)
	// A VM that changes the same memory again and again changes less in a longer time than in
	// proportion: then the next checkpoint is smaller than expected, and the interval grows
	// automatically.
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
	Request time.Duration // the part of the cost that passed before the VM was paused
	Ahead   time.Duration // the part of the cost that passed after the VM had resumed
	Wire    uint64        // bytes that crossed the network; 0: all of the state
	Equal   uint64        // bytes that the secondary had already
	Zeros   uint64        // pages of zeros, which take only nine bytes of the state each
	// the checkpoint would have come without a bound too, such as for a divergence
	Forced bool
	// Usual is the interval that the checkpoint would have had without a bound, if the controller
	// does not choose that interval. That is so in epoch mode.
	Usual time.Duration
	// Fresh is the changed memory that would have been sent without a bound too, in bytes. The
	// sampler estimates it page by page. It divides the VM's run time since the page's previous
	// change by the interval without a bound, which is Usual, or else Config.Idle, or else 10 s.
	// For example, with 10 s, a page that changes again after 2 s counts as a fifth of a page. A
	// page counts at most once. It counts fully if a Forced checkpoint lies between the two
	// changes, and not at all if the checkpoint before had it.
	Fresh uint64
}

// SetDetails sets the details of the checkpoint that is passed to [Controller.Checkpoint] next.
func (c *Controller) SetDetails(d Details) { c.details = d }

// SetRewritten sets which share of the changed memory the VM had also changed shortly before: 0 to
// 1.
func (c *Controller) SetRewritten(share float64) { c.bound.rewritten = share }

// Interval is how long the VM may run from the end of the newest checkpoint on; 0: without bound.
func (c *Controller) Interval() time.Duration { return c.Bound(c.next) }

// Bound shortens an interval to what the longest pause allows and the VM can afford. 0 stands for
// an interval without end.
func (c *Controller) Bound(interval time.Duration) time.Duration {
	run := c.boundRun(most)
	if left := max(run-c.ahead, min(run, c.cfg.MaxPause/catchUpPart)); run < most && left < cmp.Or(interval, most) {
		return left
	}
	return interval
}

// boundRun is Bound for the VM's whole run, which begins when it resumes.
func (c *Controller) boundRun(interval time.Duration) time.Duration {
	if b := max(c.bound.interval, c.price.least); c.bound.interval != 0 && b < cmp.Or(interval, most) {
		return b
	}
	return interval
}

// Allowed is how many bytes the VM may change before a checkpoint is due at once, whatever the
// interval; 0: any amount.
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

// Slowed returns the share of time in which the VM was paused lately, if the bound shortens the
// interval and that share is at least twice what background checkpoints may cost. Otherwise it
// returns 0.
func (c *Controller) Slowed() float64 {
	if c.Interval() == c.next || c.paused < 2.0/share {
		return 0
	}
	return c.paused
}
