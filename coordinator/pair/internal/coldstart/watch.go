package coldstart

import "time"

// Verdict is what a node without a VM does about the primary.
type Verdict uint8

// The verdicts.
const (
	NoChange        Verdict = iota
	PrimaryReturned         // it was missing, and will start the guest itself
	StartScheduled          // it has just gone missing; the guest starts here after the wait
	StartNow                // it has lost its disks, and those here are current
	StartOverdue            // it did not return in time, and the disks here are current
	NeedsOperator           // it will not start the guest, and the disks here may be outdated
)

// WatchPrimary decides who starts the guest. up is true if the primary's node is connected, and
// diskless if it reports that it has neither a VM nor usable disks.
func (d *Disks) WatchPrimary(now time.Duration, up, diskless bool) Verdict {
	switch {
	case up && !diskless:
		if d.missingSince != 0 {
			d.missingSince = 0
			return PrimaryReturned
		}
	case diskless && d.AreCurrent():
		return StartNow
	case d.missingSince == 0:
		d.missingSince = max(now, 1)
		if d.AreCurrent() {
			return StartScheduled
		}
	case now-d.missingSince < d.wait:
	case d.AreCurrent():
		return StartOverdue
	default:
		return NeedsOperator
	}
	return NoChange
}

// OffersStart reports whether the primary is missing, and the guest can be started here instead.
func (d *Disks) OffersStart(now time.Duration) bool {
	return d.missingSince != 0 && (d.AreCurrent() || !d.Judge().Useless && now-d.missingSince >= d.wait)
}
