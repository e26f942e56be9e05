package supervise

import (
	"fmt"
	"time"

	"colod/internal/sys/diskflow"
	"colod/internal/util/wiretext"
)

// strainLook is the interval at which a QEMU's usage is read.
const strainLook = time.Second

// How far a host may fall behind before it counts as sick. A secondary and a copy have the shorter
// limit. So if both hosts are sick, the VM stays where it is.
const (
	secondaryStrain = 8 * time.Second
	primaryStrain   = 20 * time.Second
	// A QEMU is starved if it waits this many times as long as it runs.
	starvedRatio = 10
	// swapFaults in one look show that its memory is being read back from a disk.
	swapFaults = 20
)

// usage is what a QEMU has got of its own host since the last look.
type usage struct {
	span      time.Duration // since that look; 0: there is no new one
	ran       time.Duration // by all threads
	queued    time.Duration // for a processor, by the thread that has waited longest
	faults    uint64        // that had to read a page
	isBlocked bool          // a thread waits in the kernel
	disk      diskWork
}

// diskWork sums up the guest's completed requests.
type diskWork struct {
	took            time.Duration
	requests, bytes uint64
}

// strain adds up how long a VM has waited for each part of its own host, less all other time. So one
// that keeps half of its speed has none.
type strain struct {
	processor, memory, disk time.Duration
	remote                  time.Duration // waited for the other host's disk since the last look
	owed                    time.Duration // of long requests, which QEMU counts only at their end
}

func (s *strain) addUsage(u usage) {
	span := min(u.span, 2*strainLook) // a pause of colod is not held against the host
	add := func(sum *time.Duration, waited time.Duration) {
		*sum = min(max(*sum+2*waited-span, 0), primaryStrain+5*strainLook) // a verdict lasts, but ends soon
	}
	var queued, swapped time.Duration
	if u.queued > starvedRatio*u.ran {
		queued = min(u.queued, span)
	}
	if u.isBlocked && u.faults >= swapFaults && u.span > starvedRatio*u.ran {
		swapped = span
	}
	add(&s.processor, queued)
	add(&s.memory, swapped)
	if u.disk.requests > 0 {
		s.owed = max(min(u.disk.took, span), min(u.disk.took/time.Duration(u.disk.requests), diskflow.MostLag/2))
	}
	waited := min(s.owed, span)
	s.owed -= waited
	excess := waited - max(s.remote, queued, swapped) - diskflow.Allow(u.disk.requests, u.disk.bytes)
	add(&s.disk, excess+span/4) // QEMU does not count the flushes of checkpoints, so a quarter of the time is enough
	s.remote = 0
}

// explainSickness returns which part of this host holds the VM back, or "".
func (s *strain) explainSickness(isDispensable bool) string {
	limit := primaryStrain
	if isDispensable {
		limit = secondaryStrain
	}
	switch {
	case s.processor >= limit:
		return fmt.Sprintf("its processor %s: QEMU waits over %d times as long for it as it runs", wiretext.TooSlow, starvedRatio)
	case s.memory >= limit:
		return "its memory " + wiretext.TooSlow + ": QEMU waits for pages from the swap space"
	case s.disk >= diskflow.MostLag:
		return wiretext.DiskTooSlow + ": the VM waits for it far longer than for a healthy one"
	}
	return ""
}
