package mode

import "time"

// A checkpoint releases held output and brings the secondary up to date. A quiet VM, which neither
// sends nor receives, needs neither. It still pays for the checkpoints: with 17 % of its time and
// of its clock, if checkpoints of 4 ms are 25 ms apart. So in epoch mode its epochs get longer and
// longer, until it "talks" (sends or receives) again.

const (
	// longestQuiet is the longest time between two checkpoints of a VM in epoch mode.
	longestQuiet = time.Second
	// dearer is the factor by which a checkpoint after a longer run may cost more than that of a
	// talking VM. It is limited because the next output waits for that checkpoint.
	dearer = 1.5
	// slackCost is a difference in cost that is ignored.
	slackCost = time.Millisecond
)

// quiet decides how long a VM that does not talk runs between two checkpoints. The zero value
// begins with the ordinary interval.
type quiet struct {
	runs   time.Duration // until the next checkpoint; 0: one interval
	talked bool          // since the last checkpoint
	base   float64       // mean cost of checkpoints after one interval, s
	cost   time.Duration // of the last checkpoint
}

// next adjusts q.runs after an epoch has ended. interval is the interval of a talking VM. bound is
// the LatencyBound, or 0.
func (q *quiet) next(interval, bound time.Duration) {
	plain := q.runs <= interval // the epoch was no longer than one of a talking VM
	if plain {
		if q.base == 0 {
			q.base = q.cost.Seconds()
		}
		q.base += (q.cost.Seconds() - q.base) * smooth
	}
	most := time.Duration(q.base*dearer*float64(time.Second)) + slackCost
	if bound != 0 {
		most = min(most, bound-interval)
	}
	switch {
	case q.talked:
		q.runs = interval
	case q.cost > most && !plain:
		// The longer epoch has made the checkpoint too expensive, so the next epoch is half as
		// long.
		q.runs = max(q.runs/2, interval)
	case q.cost <= most:
		// The checkpoint was cheap enough, so the next epoch is twice as long, up to a limit.
		q.runs = min(max(q.runs, interval)*2, max(longestQuiet, interval))
	}
	q.talked = false
}

// Talked notes that the VM has sent or received something since the last checkpoint.
func (c *Controller) Talked() { c.quiet.talked = true }
