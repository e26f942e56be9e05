package health

import (
	"cmp"
	"fmt"
	"slices"

	"colod/coordinator/api"
)

// This file finds the checkpoints that took longer than checkpoint.max_pause, and advises what
// would help.
//
// That key limits how long a checkpoint should keep clients waiting. api.CheckpointRecord explains
// the times and sizes of one checkpoint. The reason "timer" marks a checkpoint that no difference
// in the output has caused.

const (
	pageSize = 4096
	// mostSmall is the largest amount of changed memory, in bytes, that cannot be the cause of a
	// long pause.
	mostSmall = 4 << 20
	// The network counts as the bottleneck if it carried at least 1/wirePart of the changed bytes.
	wirePart = 4
)

// PauseMisses sums up the pauses that took longer than the bound.
type PauseMisses struct {
	Count     int
	LongestMS float64
	Advice    string // the cause of the longest one, and what would help
}

// MeasurePause returns the pause that a client notices, in milliseconds: from the request to the
// release, or until the secondary has loaded the state if that is later.
func MeasurePause(r *api.CheckpointRecord) float64 {
	return r.RequestMS + max(r.StopMS+r.AheadMS, max(r.StopMS, r.TransferMS)+r.ReleaseMS)
}

// FindPauseMisses finds the checkpoints whose pause exceeded boundMS. A bound of 0 is never missed.
func FindPauseMisses(records []api.CheckpointRecord, boundMS float64) (m PauseMisses) {
	var longest *api.CheckpointRecord
	for i := range records {
		if pause := MeasurePause(&records[i]); boundMS != 0 && pause > boundMS {
			if m.Count++; pause > m.LongestMS {
				m.LongestMS, longest = pause, &records[i]
			}
		}
	}
	if longest != nil {
		m.Advice = advise(longest)
	}
	return m
}

func advise(r *api.CheckpointRecord) string {
	changed := r.Bytes + r.ZeroPages*pageSize
	hardware := "faster or more free processors"
	if cmp.Or(r.WireBytes, r.Bytes) >= changed/wirePart {
		hardware = "a faster network"
	}
	switch {
	case r.StopMS+r.AheadMS < r.RequestMS+r.ReleaseMS:
		return "The VM ran for most of that time, while colod waited for the disks or the other host. Check both hosts for a slow disk or busy processors"
	case changed <= mostSmall:
		return "Little memory had changed before the longest pause, so more checkpoints would not shorten it. Give both hosts free processors, or raise checkpoint.max_pause"
	case r.Relaxed:
		return fmt.Sprintf("The VM had changed %d MiB, and shorter pauses would cost it more time than checkpoint.max_slowdown_percent allows. "+
			"Raise that, let the VM rewrite less memory (such as with a smaller heap), or give the hosts %s", changed>>20, hardware)
	}
	return fmt.Sprintf("The VM had changed %d MiB, faster or at a higher cost than colod had planned for. If that repeats, give the hosts %s", changed>>20, hardware)
}

// IsSlowed reports whether a checkpoint was taken because the VM changes memory fast. A checkpoint
// for a divergence does not count, because it would have been taken anyway.
func IsSlowed(r api.CheckpointRecord) bool { return r.Slowed && slices.Contains(r.Reasons, "timer") }
