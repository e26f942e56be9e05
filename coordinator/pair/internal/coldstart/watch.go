package coldstart

import "time"

// This file decides whether a host without a running copy of the VM waits for the primary's host,
// or starts the VM from its own disks. The disks here are current if this host was the secondary,
// and has a saved note that they hold the VM's last state (AreCurrent in disks.go).

// Verdict is what a host without a running copy of the VM does about the primary's host.
type Verdict uint8

// The verdicts.
const (
	NoChange        Verdict = iota
	PrimaryReturned         // the primary was missing, and will start the VM itself
	StartScheduled          // the primary has just gone missing; the VM starts here after the wait
	StartNow                // the primary has lost its disks, and the disks here are current
	StartOverdue            // the primary did not return in time, and the disks here are current
	NeedsOperator           // the primary will not start the VM, and the disks here may be outdated
)

// WatchPrimary decides which host starts the VM. up is true if the primary's host is connected.
// diskless is true if that host reports that it has neither a QEMU nor usable disks.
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

// OffersStart reports whether the primary is missing, and the VM can be started here instead.
func (d *Disks) OffersStart(now time.Duration) bool {
	return d.missingSince != 0 && (d.AreCurrent() || !d.Judge().Useless && now-d.missingSince >= d.wait)
}
