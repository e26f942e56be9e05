// Package mode decides how the two copies of a VM are kept equal. In lockstep their output is
// compared. In epoch mode output is buffered until the next checkpoint, and the package also
// decides how long an epoch is. It is pure: times and measurements are passed in. Package cadence
// uses it.
package mode

import "time"

// Kind is what the configuration asks for.
type Kind uint8

// The kinds.
const (
	Lockstep Kind = iota // output is compared
	Epoch                // output waits for the next checkpoint
)

// Config holds the settings of one VM.
type Config struct {
	Kind Kind
	// Interval is how long the VM runs between two checkpoints, at least MinInterval. 0 means
	// DefaultInterval, or LatencyBound if that is longer. With a LatencyBound, Interval is only the
	// upper limit.
	Interval time.Duration
	// LatencyBound, if not 0, is the limit for how long a frame waits in epoch mode. The interval
	// follows from it and from how long checkpoints take. The interval may then be shorter than
	// MinInterval, down to MinBoundInterval.
	LatencyBound time.Duration
}

// Bounds and defaults.
const (
	MinInterval     = 5 * time.Millisecond
	DefaultInterval = 25 * time.Millisecond // Remus' default (Cully et al., NSDI 2008)
	// MinBoundInterval is the shortest interval that a LatencyBound leads to. A bound of 5 ms has
	// to hold a checkpoint of 2 to 4 ms and the interval, so with MinInterval it could never be
	// kept.
	MinBoundInterval = time.Millisecond

	// decay is the share of the longest checkpoint so far that is remembered at the next
	// checkpoint. boundDecay replaces it if there is a LatencyBound. Its value comes from the
	// records of 800 epochs of a loaded VM with a bound of 30 ms, of which 3.9 % had a checkpoint
	// that alone exceeded the bound. The values 0.98, 0.99, 0.995 and 0.998 leave 8.5, 5.8, 4.7 and
	// 4.1 % of the epochs beyond the bound, at intervals of 10.0, 7.1, 4.7 and 2.6 ms.
	decay      = 0.98
	boundDecay = 0.995
	// headroom is the factor by which a checkpoint may exceed the longest remembered one without
	// missing the bound. Its value comes from the records of 3,059 epochs with a bound of 30 ms
	// under ping, HTTP and redis, of which 0.7 % had a checkpoint that alone exceeded the bound.
	// The values 1 (none), 1.1, 1.2 and 1.3 leave 3.3, 2.0, 1.4 and 1.1 % of the epochs beyond the
	// bound, at intervals of 11.6, 10.1, 8.9 and 8.0 ms.
	headroom = 1.3
	// Between two checkpoints the VM runs for at least leastShare of their usual length, whatever
	// the bound. Otherwise, on a host whose checkpoints reach the bound now and then, the VM would
	// run a twentieth of the time, and each response would take many epochs.
	leastShare = 0.25
	// smooth is the weight of the newest checkpoint in the mean of the checkpoints' lengths.
	smooth = 0.125
)

// Decision says how the two copies are kept equal from the next checkpoint on.
type Decision struct {
	Buffered bool          // epoch mode: output waits for the next checkpoint
	Interval time.Duration // how long the VM runs until the next checkpoint at most, when Buffered
	// the same for a VM that neither sends nor receives, when Buffered; at least Interval
	Quiet time.Duration
}

// Controller decides for one VM. Its zero value is not usable; see New.
//
// With a LatencyBound, a frame may wait for a whole interval and for the checkpoint that follows.
// So the interval is the bound less a reserve for that checkpoint. The reserve is the longest
// recent checkpoint (total) times headroom. For example, a bound of 30 ms and checkpoints of up to
// 10 ms give an interval of 17 ms. total shrinks a little at each checkpoint, so the interval grows
// again after a slow one.
type Controller struct {
	cfg Config

	buffered bool
	total    float64 // decayed maximum of what a checkpoint adds to the interval, s
	// smoothed mean of that; a checkpoint counts as no longer than the previous one, or than twice
	// the LatencyBound
	usual float64

	looked time.Duration // time of the last look in epoch mode; 0: none
	ran    time.Duration // interval that was asked for then

	// quiet lengthens the epochs of a VM that neither sends nor receives (quiet.go). Its runs is
	// the length of such an epoch, and its cost is how long the last checkpoint took.
	quiet quiet
}

// New makes a controller.
func New(cfg Config) *Controller {
	if cfg.Interval == 0 {
		cfg.Interval = max(cfg.LatencyBound, DefaultInterval)
	}
	cfg.Interval = max(cfg.Interval, MinInterval)
	// How long a checkpoint takes is not known yet, so assume half of the bound.
	return &Controller{cfg: cfg, buffered: cfg.Kind == Epoch, total: cfg.LatencyBound.Seconds() / 2 / headroom}
}

// Decision returns the present decision.
func (c *Controller) Decision() Decision {
	d := Decision{Buffered: c.buffered, Interval: c.interval()}
	if c.buffered {
		d.Quiet = max(c.quiet.runs, d.Interval)
	}
	return d
}

// interval is how long the VM runs between two checkpoints. The longest wait of a frame is that and
// the checkpoint that follows.
func (c *Controller) interval() time.Duration {
	if c.cfg.LatencyBound == 0 {
		return c.cfg.Interval
	}
	d := c.cfg.LatencyBound - time.Duration(c.total*headroom*float64(time.Second))
	return min(max(d, MinBoundInterval, seconds(c.usual*leastShare)), c.cfg.Interval)
}

// Checkpoint notes a completed checkpoint. total is how long it held output, from the request to
// the release. In the mean c.usual, a checkpoint counts as no longer than the previous one, so a
// single slow checkpoint does not lengthen the shortest interval (leastShare).
func (c *Controller) Checkpoint(total time.Duration) {
	c.remember(total)
	c.usual += (min(total, c.quiet.cost, 2*c.cfg.LatencyBound).Seconds() - c.usual) * smooth
	c.quiet.cost = total
}

// remember notes how long a checkpoint took. A length beyond the bound counts as the bound, because
// the interval is the shortest then anyway. So a very long checkpoint is forgotten as soon as any
// other.
func (c *Controller) remember(total time.Duration) {
	left := decay
	if bound := c.cfg.LatencyBound; bound != 0 {
		left, total = boundDecay, min(total, bound)
	}
	c.total = max(c.total*left, total.Seconds())
}

// Look makes a new decision. Call it after each checkpoint.
func (c *Controller) Look(now time.Duration) Decision {
	if c.noteOverrun(now); c.buffered {
		c.quiet.next(c.interval(), c.cfg.LatencyBound)
	}
	return c.Decision()
}

// noteOverrun notes by how much an epoch was longer than its interval, up to the bound as in
// remember. A late timer and a late loop add to the checkpoint's own time, and a frame waits for
// all of it.
func (c *Controller) noteOverrun(now time.Duration) {
	if !c.buffered || c.cfg.LatencyBound == 0 {
		c.looked = 0
		return
	}
	// A quiet VM's epoch is longer on purpose.
	if c.looked != 0 && c.quiet.runs <= c.ran {
		over := min(now-c.looked-c.ran, c.cfg.LatencyBound)
		c.total = max(c.total, over.Seconds())
	}
	c.looked, c.ran = now, c.interval()
}

func seconds(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(100 * time.Microsecond)
}
