package supervise

import (
	"fmt"
	"time"

	"colod/coordinator/driver/supervise/lag"
	"colod/qmp/disk/diskflow"
)

// This file finds out whether this host holds the VM back, by giving QEMU too little processor time
// or a slow disk. Such a host is called sick. Package lag judges the other host.
//
// A "look" is one reading of QEMU's usage. The lag is the sum that package lag keeps of the VM's
// waits for the other host, and lag.MostLag is the lag at which that host counts as too slow. The
// pair machine acts on the verdicts (coordinator/pair/sick.go). A protected VM leaves a sick
// primary's host only if the secondary is the faster copy (Verdict.IsOvertaken).

// strainLook is the interval at which a QEMU's usage is read.
const strainLook = time.Second

// How long a host may give QEMU too little time before it counts as sick. The shorter limit applies
// to a secondary, whose verdict only names the slow part, and during a copy, which can be made
// later.
const (
	secondaryStrain = 8 * time.Second
	primaryStrain   = 20 * time.Second
	// A QEMU is starved if it waits this many times as long as it runs.
	starvedRatio = 10
)

// The secondary counts as the faster copy if three things hold. It has recently sent at least
// leastFirst answers to clients before the primary did. It was first firstRatio times as often as
// the primary. And its lag is below fasterLag, so the VM hardly waits for it.
const (
	leastFirst = 3
	firstRatio = 4
	fasterLag  = 2 * time.Second
)

// usage is what a QEMU has got of its own host since the last look.
type usage struct {
	span      time.Duration // the time since that look; 0 if this check has not read the usage
	ran       time.Duration // processor time of all threads
	queued    time.Duration // the longest time that one thread has waited for a processor
	blocked   time.Duration // the longest time that one thread has been in the same wait for a disk
	isStopped bool          // the process is stopped by a signal, at this look
	disk      diskWork
}

// diskWork sums up the VM's completed requests.
type diskWork struct {
	took            time.Duration
	requests, bytes uint64
}

// strain adds up how long QEMU has waited for each part of its own host, and subtracts all other
// time. So a QEMU that keeps half of its speed has no strain. The result only names a slow part,
// and does not itself end a secondary.
type strain struct {
	processor, disk time.Duration
	remote          time.Duration // how long QEMU has waited for the other host since the last look
	// owed is the time of long requests that is still to be added, because QEMU counts a request
	// only at its end.
	owed      time.Duration
	isStopped bool // QEMU was stopped at the last look that added to processor

	session                      lag.Session // at the last look
	secondaryFirst, primaryFirst float64     // recent answers that each copy had first
}

// addUsage adds the waits of one look to the sums for the processor and the disk.
func (s *strain) addUsage(u usage) {
	span := min(u.span, 2*strainLook) // a pause of colod is not held against the host
	add := func(sum *time.Duration, waited time.Duration) {
		// The cap lets a verdict last for some looks, but end soon after its cause.
		// 2*waited-span is the time waited minus the rest of the span.
		*sum = min(max(*sum+2*waited-span, 0), primaryStrain+5*strainLook)
	}
	var queued time.Duration
	if u.isStopped {
		queued, s.isStopped = span, true
	} else if u.queued > starvedRatio*u.ran {
		queued, s.isStopped = min(u.queued, span), false
	}
	add(&s.processor, queued)
	// Requests overlap, so their total time counts for at most the span. But if a single one took
	// longer on average, the rest of that time is owed to the next looks.
	if u.disk.requests > 0 {
		s.owed = max(min(u.disk.took, span), min(u.disk.took/time.Duration(u.disk.requests), lag.MostLag/2))
	}
	waited := min(s.owed, span)
	s.owed -= waited
	// Waits for the other host or for a processor are not the disk's fault, nor is the time that a
	// healthy disk would need.
	excess := waited - max(s.remote, queued) - diskflow.Allow(u.disk.requests, u.disk.bytes)
	// QEMU's figures lack the flushes of checkpoints, so they understate the wait. Therefore the
	// disk's sum grows as soon as the excess is more than a quarter of the span, and not a half.
	add(&s.disk, excess+span/4)
	s.remote = 0
}

// addAnswers counts which copy has answered first. Older answers fade within ten seconds.
func (s *strain) addAnswers(now lag.Session) {
	if now.Name != s.session.Name {
		s.session, s.secondaryFirst, s.primaryFirst = now, 0, 0
	}
	const kept = 0.8
	s.secondaryFirst = s.secondaryFirst*kept + float64(now.SecondaryFirst-min(s.session.SecondaryFirst, now.SecondaryFirst))
	s.primaryFirst = s.primaryFirst*kept + float64(now.PrimaryFirst-min(s.session.PrimaryFirst, now.PrimaryFirst))
	s.session = now
}

// findSickness returns which part of this host holds the VM back. isDispensable selects the shorter
// limit, secondaryStrain. behind is the lag of the other host.
func (s *strain) findSickness(isDispensable bool, behind time.Duration) lag.Verdict {
	limit := primaryStrain
	if isDispensable {
		limit = secondaryStrain
	}
	switch {
	case s.processor >= limit:
		how := fmt.Sprintf("QEMU waits over %d times as long for it as it runs", starvedRatio)
		if s.isStopped {
			how = "QEMU is stopped most of the time"
		}
		isOvertaken := s.secondaryFirst >= max(leastFirst, firstRatio*s.primaryFirst) && behind < fasterLag
		return lag.Verdict{Part: lag.OwnProcessor, Reason: "its processor is too slow: " + how, IsOvertaken: isOvertaken}
	case s.disk >= lag.MostLag:
		return lag.Verdict{Part: lag.OwnDisk, Reason: "its disk is too slow: the VM waits for it far longer than for a healthy one"}
	}
	return lag.Verdict{}
}
