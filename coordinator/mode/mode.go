// Package mode decides how a pair is kept in step: by comparing output (lock-step), or by buffering it until the next
// checkpoint (epoch), and how long an epoch is. It is pure: times and measurements come in.
package mode

import "time"

// Kind is what the configuration asks for.
type Kind uint8

// The kinds. Adaptive is Lockstep, which has no more checkpoints than epochs that end when output waits.
const (
	Lockstep Kind = iota
	Epoch
	Adaptive
)

// Config of a pair.
type Config struct {
	Kind Kind
	// Interval is how long the guest runs between two checkpoints, at least MinInterval; 0: DefaultInterval, or with a
	// LatencyBound that. With a LatencyBound it is the longest one.
	Interval time.Duration
	// LatencyBound, if not 0, is what the longest wait of a frame in epoch mode is to stay below: the interval follows
	// from it and from how long checkpoints take. It may then be shorter than MinInterval, down to MinBoundInterval.
	LatencyBound time.Duration
}

// Bounds and defaults.
const (
	MinInterval     = 5 * time.Millisecond
	DefaultInterval = 25 * time.Millisecond // Remus' default (Cully et al., NSDI 2008)
	// MinBoundInterval is the shortest interval that a LatencyBound leads to. A bound of 5 ms holds a checkpoint of 2 to 4 ms and
	// what is left: with MinInterval it could never be kept.
	MinBoundInterval = time.Millisecond

	// decay is how much of the longest checkpoint so far is remembered at the next one; boundDecay where a LatencyBound is to be kept.
	// By the records of 800 bounded epochs of a loaded pair (bound 30 ms), of which 3.9 % held a checkpoint that alone was longer:
	// 0.98 leaves 8.5 % beyond the bound, 0.99 5.8 %, 0.995 4.7 %, 0.998 4.1 %, at intervals of 10.0, 7.1, 4.7 and 2.6 ms.
	decay      = 0.98
	boundDecay = 0.995
	// headroom is how much longer than the longest remembered a checkpoint may be without a bound being missed. By the records of 3,059
	// bounded epochs (30 ms) under ping, HTTP and redis, of which 0.7 % held a checkpoint that alone was longer: without it 3.3 % are
	// beyond the bound, with 1.1 2.0 %, 1.2 1.4 %, 1.3 1.1 %, at intervals of 11.6, 10.1, 8.9 and 8.0 ms.
	headroom = 1.3
	// leastShare: between two checkpoints the guest runs for this part of their usual length at least, whatever the bound. Otherwise a host
	// whose checkpoints reach the bound now and then leaves it a twentieth of the time, and each answer takes many epochs.
	leastShare = 0.25
	// smooth is the weight of the newest checkpoint in their mean.
	smooth = 0.125
)

// Decision is how the pair is kept in step from the next checkpoint on.
type Decision struct {
	Buffered bool
	Trial    bool          // never set
	Interval time.Duration // how long the guest runs until the next checkpoint at most, when Buffered
	Quiet    time.Duration // the same for a guest that does not talk, when Buffered; at least Interval
	Reason   string        // never set
}

// Controller decides for one pair. Its zero value is not usable; see New.
type Controller struct {
	cfg Config

	buffered bool
	total    float64 // decayed maximum of what a checkpoint adds to the interval, s
	usual    float64 // smoothed mean of that; none counts as longer than the one before it, or than twice the LatencyBound

	looked time.Duration // time of the last look in epoch mode; 0: none
	ran    time.Duration // interval that was asked for then

	quiet quiet
}

// New makes a controller.
func New(cfg Config, _ time.Duration) *Controller {
	if cfg.Interval == 0 {
		cfg.Interval = DefaultInterval
		if cfg.LatencyBound > cfg.Interval {
			cfg.Interval = cfg.LatencyBound
		}
	}
	cfg.Interval = max(cfg.Interval, MinInterval)
	// How long a checkpoint takes is not known yet: half of the bound.
	return &Controller{cfg: cfg, buffered: cfg.Kind == Epoch, total: cfg.LatencyBound.Seconds() / 2 / headroom}
}

// Decision is the present one.
func (c *Controller) Decision() Decision {
	d := Decision{Buffered: c.buffered, Interval: c.interval()}
	if c.buffered {
		d.Quiet = max(c.quiet.runs, d.Interval)
	}
	return d
}

// interval is how long the guest runs between two checkpoints. The longest wait of a frame is that and the checkpoint that
// follows.
func (c *Controller) interval() time.Duration {
	if c.cfg.LatencyBound == 0 {
		return c.cfg.Interval
	}
	d := c.cfg.LatencyBound - time.Duration(c.total*headroom*float64(time.Second))
	return min(max(d, MinBoundInterval, seconds(c.usual*leastShare)), c.cfg.Interval)
}

// Checkpoint tells of a completed checkpoint: how long it held output, from the request to the release.
func (c *Controller) Checkpoint(total time.Duration, _ bool) {
	c.remember(total)
	c.usual += (min(total, c.quiet.cost, 2*c.cfg.LatencyBound).Seconds() - c.usual) * smooth
	c.quiet.cost = total
}

// remember takes what a checkpoint added to the interval. More than the bound is not told apart: the interval is the shortest then
// anyway, and one that took much longer is forgotten as soon as any other.
func (c *Controller) remember(total time.Duration) {
	left := decay
	if bound := c.cfg.LatencyBound; bound != 0 {
		left, total = boundDecay, min(total, bound)
	}
	c.total = max(c.total*left, total.Seconds())
}

// Waited does nothing.
//
// Deprecated: the mode does not depend on waits.
func (c *Controller) Waited(int, time.Duration) {}

// Look decides anew. It belongs behind each checkpoint.
func (c *Controller) Look(now time.Duration) Decision {
	if c.late(now); c.buffered {
		c.quiet.next(c.interval(), c.cfg.LatencyBound)
	}
	return c.Decision()
}

// late takes what an epoch was longer than its interval: a timer and a loop that are late add to a checkpoint's own time, and a
// frame waits for all of it; at most the bound, as remember does.
func (c *Controller) late(now time.Duration) {
	if !c.buffered || c.cfg.LatencyBound == 0 {
		c.looked = 0
		return
	}
	if c.looked != 0 && c.quiet.runs <= c.ran { // a quiet guest's epoch is longer by intention
		over := min(now-c.looked-c.ran, c.cfg.LatencyBound)
		c.total = max(c.total, over.Seconds())
	}
	c.looked, c.ran = now, c.interval()
}

func seconds(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(100 * time.Microsecond)
}
