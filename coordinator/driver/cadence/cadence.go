// Package cadence schedules the checkpoints of a VM that no divergence or operator asks for. It
// combines three sources. Package mode says whether output is compared (lockstep) or buffered until
// the next checkpoint (epoch mode). Package pace says how long the VM may run before a checkpoint
// gets too long. The sampler (sampler.go) notices a sudden load between two checkpoints.
//
// A VM "talks" when it sends or receives frames. It "runs ahead" when it resumes before the
// secondary has loaded the checkpoint.
package cadence

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/cadence/mode"
	"colod/coordinator/driver/cadence/pace"
	"colod/coordinator/host/platform"
	"colod/internal/fallback"
	"colod/qmp"
)

// The terms of this file: An epoch is the time from one checkpoint to the next. A divergence is a
// difference between the output of the two copies. The "bound" is checkpoint.max_pause, unless
// epoch.latency_bound is named. A surge is a sudden load for which the sampler has ended an epoch
// early. A probe is the short epoch after a surge, which measures that load. A session is the time
// in which one primary and one secondary belong together.

// Cadence schedules the checkpoints of one VM. The pair machine's goroutine owns it.
type Cadence struct {
	// Relaxed says that checkpoint.max_slowdown_percent keeps the interval longer than
	// checkpoint.max_pause asks for. Any goroutine may read it.
	Relaxed atomic.Bool

	vmConfig      atomic.Pointer[config.Pair]
	data          platform.VMDataPath
	mode          *mode.Controller
	pace          *pace.Controller
	waits         uint64 // frames that the data path had released at the last checkpoint
	sent, written uint64 // bytes to the other host's disks: in the session, and in the last epoch

	details  pace.Details  // of the checkpoint that comes next
	decision mode.Decision // for the present epoch
	// the VM talked in this epoch, and in the one before; output during a checkpoint belongs to
	// either
	talked [2]bool
	last   time.Duration // when this epoch began
	took   time.Duration // the length of the checkpoint that began it
	ahead  time.Duration // the part of took in which the VM ran ahead
	// a sudden load has ended the epoch before, so this one is short and measures its rate
	probing bool
	// a changed setting has ended epoch mode, and no checkpoint has ended since
	leaving bool

	slowed atomic.Int32 // percent
	watch  memoryWatch
}

// New returns a Cadence that begins in the configured mode.
func New(p *config.Pair, data platform.VMDataPath) *Cadence {
	c := &Cadence{data: data, mode: mode.New(describeMode(p)), pace: pace.New(describePace(p))}
	c.vmConfig.Store(p)
	return c
}

func describeMode(p *config.Pair) mode.Config {
	kinds := map[string]mode.Kind{"epoch": mode.Epoch, "lockstep": mode.Lockstep}
	return mode.Config{Kind: kinds[p.Mode], Interval: p.Epoch.Interval.D(), LatencyBound: p.Epoch.LatencyBound.D()}
}

func describePace(p *config.Pair) pace.Config {
	return pace.Config{
		Idle: p.Checkpoint.IdleInterval.D(), Limit: p.Checkpoint.DirtyLimit.Bytes(),
		MaxPause: p.Checkpoint.MaxPause.D(), MaxSlowdown: float64(p.Checkpoint.MaxSlowdownPercent) / 100,
	}
}

// Reconfigure takes changed settings; see Checkpoint for what it returns. A controller whose
// settings have changed measures from the start again.
func (c *Cadence) Reconfigure(p *config.Pair) (interval, talking time.Duration) {
	old := c.vmConfig.Swap(p)
	if describeMode(old) != describeMode(p) {
		c.mode = mode.New(describeMode(p))
		c.leaving = c.leaving || c.decision.Buffered
	}
	if describePace(old) != describePace(p) {
		c.pace = pace.New(describePace(p))
		c.slowed.Store(0)
		c.Relaxed.Store(false)
	}
	return c.set(c.mode.Decision())
}

// Talked notes that the VM has sent or received something.
func (c *Cadence) Talked() {
	c.talked[0] = true
	c.mode.Talked()
}

// Begin makes the first decision the present one; see Checkpoint for what it returns.
func (c *Cadence) Begin() (interval, talking time.Duration) { return c.set(c.mode.Decision()) }

// The output of a VM that runs ahead can wait for two checkpoints and the time between them. So
// each of the three may take 1/boundPart of epoch.latency_bound.
const boundPart = 3

// After a sudden load, the VM runs for 1/probePart of checkpoint.max_pause.
const probePart = 3

// PlanCheckpoint reports whether the VM may run ahead in the checkpoint that begins now, and
// whether the epoch after it is buffered. The VM may run ahead unless that would break a bound on
// the clients' wait.
func (c *Cadence) PlanCheckpoint() (runsAhead, isBuffered bool) {
	e, bound := c.watch.epoch.Load(), c.vmConfig.Load().Epoch.LatencyBound.D()
	surges := e != nil && c.watch.surge.Load() == e.number
	isTight := c.decision.Buffered && bound != 0 && c.took > bound/boundPart
	// The VM stays paused if it would change too much memory meanwhile (Brakes), during a surge or
	// its probe, and if the last checkpoint took more than its part of epoch.latency_bound.
	return !c.pace.Brakes && !surges && !c.probing && !isTight, c.decision.Buffered
}

// SetDetails sets the record of the checkpoint that is passed to Checkpoint next.
func (c *Cadence) SetDetails(r api.CheckpointRecord) {
	c.details = pace.Details{Request: time.Duration(r.RequestMS * float64(time.Millisecond)), Wire: r.WireBytes, Zeros: r.ZeroPages}
	c.details.Ahead, c.details.Equal = time.Duration(r.AheadMS*float64(time.Millisecond)), r.EqualBytes
	c.details.Forced = slices.ContainsFunc(r.Reasons, func(reason string) bool { return reason != "timer" })
}

// Checkpoint notes what a checkpoint has cost, and decides on the next epoch. It returns the
// longest time until the next checkpoint. In epoch mode it also returns talking, the shorter time
// that applies if the VM talks.
func (c *Cadence) Checkpoint(now, took time.Duration, diverged bool, state uint64) (interval, talking time.Duration) {
	c.mode.Checkpoint(took)
	c.details.Forced = c.details.Forced || diverged
	frames, _ := c.data.Waits()
	if c.took, c.ahead = took, c.details.Ahead; isServing(frames-min(c.waits, frames), c.written, now-c.last-took) {
		c.details.Ahead = 0
	}
	c.updatePace(now, took, state)
	c.waits = frames
	dec := c.mode.Look(now)
	interval, talking = c.set(dec)
	if c.leaving && !dec.Buffered {
		// This checkpoint may have begun before the change, and then output still waits for the
		// next one.
		interval = mode.DefaultInterval
	}
	c.leaving = false
	return interval, talking
}

// SetDiskBytes notes how many bytes the session has sent to the other host's disks so far. Call it
// before Checkpoint.
func (c *Cadence) SetDiskBytes(sent uint64) { c.sent, c.written = sent, sent-min(c.sent, sent) }

// isServing reports whether a VM has worked for its clients or its disks, at a rate at which it
// runs out of work within one checkpoint. Such a VM loses the time in which it runs ahead, because
// its clients and disks wait then. If that time did not count as lost, a database would get so many
// checkpoints that its clients wait half of the time.
func isServing(frames, written uint64, ran time.Duration) bool {
	const frameRate, writeRate = 200, 100 << 10 // per second
	return float64(frames) > frameRate*ran.Seconds() || float64(written) > writeRate*ran.Seconds()
}

// usualInterval is the interval without a bound if checkpoint.idle_interval sets none.
const usualInterval = 10 * time.Second

// updatePace passes a checkpoint on to the controller, and begins the sampler's next epoch.
func (c *Cadence) updatePace(now, took time.Duration, state uint64) {
	c.details.Fresh, c.details.Usual = c.watch.fresh.Swap(0), c.findEpochInterval()
	c.pace.SetDetails(c.details)
	c.pace.SetRewritten(float64(c.watch.rewritten.Load()) / 100)
	c.pace.Checkpoint(now, state, took, c.data.WarmUp())
	c.slowed.Store(int32(100 * c.pace.Slowed()))
	c.Relaxed.Store(c.pace.Relaxed)
	next := epoch{
		number: 1, allowed: c.pace.Allowed(), carried: state + c.details.Zeros*pageSize, ahead: c.ahead,
		horizon: cmp.Or(c.details.Usual, c.vmConfig.Load().Checkpoint.IdleInterval.D(), usualInterval),
	}
	if e := c.watch.epoch.Load(); e != nil {
		next.number, next.began, next.forced = e.number+1, e.began+max(now-c.last-took+c.details.Ahead, 0), e.forced
		// The pace controller averages a sudden load over the quiet time before it, and the
		// sampler's first look counts nothing. So a short epoch has to measure the load.
		c.probing = c.watch.surge.Load() == e.number && state > e.allowed && next.allowed != 0 && !c.pace.Relaxed
		if c.details.Forced {
			next.forced = e.number
		}
	}
	c.watch.epoch.Store(&next)
	c.details, c.last, c.talked = pace.Details{}, now, [2]bool{false, c.talked[0]}
}

// findEpochInterval returns how long the present epoch would be without a bound; 0 in lockstep.
func (c *Cadence) findEpochInterval() time.Duration {
	switch {
	case !c.decision.Buffered:
		return 0
	case c.talked[0] || c.talked[1]:
		return c.decision.Interval
	}
	return c.decision.Quiet
}

// set makes a decision the present one.
func (c *Cadence) set(dec mode.Decision) (interval, talking time.Duration) {
	if dec.Buffered != c.decision.Buffered {
		c.data.SetBuffered(dec.Buffered)
	}
	c.decision = dec
	interval = c.pace.Interval()
	if probe := c.vmConfig.Load().Checkpoint.MaxPause.D() / probePart; c.probing && probe > 0 {
		interval = min(cmp.Or(interval, probe), probe)
	}
	if !dec.Buffered {
		return interval, 0
	}
	if c.vmConfig.Load().Epoch.LatencyBound != 0 { // output has waited since the VM resumed
		dec.Interval = max(dec.Interval-c.ahead, dec.Interval/boundPart)
	}
	return c.pace.Bound(dec.Quiet), c.pace.Bound(dec.Interval)
}

// WatchMemory follows how much memory the VM changes, until ctx ends. It calls due when a
// checkpoint has to begin at once to stay within checkpoint.max_pause. due gets a function for the
// goroutine of the pair machine, which reports whether the checkpoint is still due.
func (c *Cadence) WatchMemory(ctx context.Context, m Memory, due func(still func() bool)) {
	if c.vmConfig.Load().Checkpoint.MaxPause == 0 || m.Size() < stratum {
		return
	}
	err := c.watch.run(ctx, m, func(number uint32) {
		due(func() bool { return c.watch.epoch.Load().number == number })
	})
	if err != nil && !errors.Is(err, qmp.ErrQEMUDied) {
		fallback.PrimaryMemory.Report(ctx, err.Error())
		<-ctx.Done() // the report lasts as long as ctx
	}
}

// SlowedPercent is the share of time in which the VM is paused, if it changes memory so fast that
// checkpoint.max_pause decides the interval. Otherwise it is 0. It is called on any goroutine.
func (c *Cadence) SlowedPercent() int { return int(c.slowed.Load()) }

// Mode is the mode for the status. It is called on any goroutine.
func (c *Cadence) Mode() string { return c.vmConfig.Load().Mode }
