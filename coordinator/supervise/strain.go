package supervise

import (
	"fmt"
	"time"

	"colod/coordinator/internal/pace"
	"colod/internal/disk/diskflow"
	"colod/internal/wiretext"
)

// strainLook is the interval at which a QEMU's usage is read.
const strainLook = time.Second

// How long a host may give QEMU too little time before it counts as sick. A secondary and a copy
// have the shorter limit: the former only names the part, and the latter can be made later.
const (
	secondaryStrain = 8 * time.Second
	primaryStrain   = 20 * time.Second
	// A QEMU is starved if it waits this many times as long as it runs.
	starvedRatio = 10
)

// The secondary counts as the faster copy if it had at least leastFirst recent answers before the
// primary, firstRatio times as many as the other way round, and if the VM hardly waits for it.
const (
	leastFirst = 3
	firstRatio = 4
	fasterLag  = 2 * time.Second
)

// usage is what a QEMU has got of its own host since the last look.
type usage struct {
	span      time.Duration // since that look; 0: there is no new one
	ran       time.Duration // by all threads
	queued    time.Duration // for a processor, by the thread that has waited longest
	isStopped bool          // by a signal, at this look
	disk      diskWork
}

// diskWork sums up the VM's completed requests.
type diskWork struct {
	took            time.Duration
	requests, bytes uint64
}

// strain adds up how long a VM has waited for each part of its own host, less all other time. So one
// that keeps half of its speed has none. It names a part, and gives no secondary up.
type strain struct {
	processor, disk time.Duration
	remote          time.Duration // waited for the other host since the last look
	owed            time.Duration // of long requests, which QEMU counts only at their end
	isStopped       bool          // at the last look that added to processor

	session                      pace.Session // at the last look
	secondaryFirst, primaryFirst float64      // recent answers that each copy had first
}

func (s *strain) addUsage(u usage) {
	span := min(u.span, 2*strainLook) // a pause of colod is not held against the host
	add := func(sum *time.Duration, waited time.Duration) {
		*sum = min(max(*sum+2*waited-span, 0), primaryStrain+5*strainLook) // a verdict lasts, but ends soon
	}
	var queued time.Duration
	if u.isStopped {
		queued, s.isStopped = span, true
	} else if u.queued > starvedRatio*u.ran {
		queued, s.isStopped = min(u.queued, span), false
	}
	add(&s.processor, queued)
	if u.disk.requests > 0 {
		s.owed = max(min(u.disk.took, span), min(u.disk.took/time.Duration(u.disk.requests), pace.MostLag/2))
	}
	waited := min(s.owed, span)
	s.owed -= waited
	excess := waited - max(s.remote, queued) - diskflow.Allow(u.disk.requests, u.disk.bytes)
	add(&s.disk, excess+span/4) // QEMU does not count the flushes of checkpoints, so a quarter of the time is enough
	s.remote = 0
}

// addAnswers counts which copy has answered first. Older answers fade within ten seconds.
func (s *strain) addAnswers(now pace.Session) {
	if now.Name != s.session.Name {
		s.session, s.secondaryFirst, s.primaryFirst = now, 0, 0
	}
	const kept = 0.8
	s.secondaryFirst = s.secondaryFirst*kept + float64(now.SecondaryFirst-min(s.session.SecondaryFirst, now.SecondaryFirst))
	s.primaryFirst = s.primaryFirst*kept + float64(now.PrimaryFirst-min(s.session.PrimaryFirst, now.PrimaryFirst))
	s.session = now
}

// findSickness returns which part of this host holds the VM back. lag is that of the other host.
func (s *strain) findSickness(isDispensable bool, lag time.Duration) pace.Verdict {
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
		isOvertaken := s.secondaryFirst >= max(leastFirst, firstRatio*s.primaryFirst) && lag < fasterLag
		return pace.Verdict{Part: pace.OwnProcessor, Reason: "its processor " + wiretext.TooSlow + ": " + how, IsOvertaken: isOvertaken}
	case s.disk >= pace.MostLag:
		return pace.Verdict{Part: pace.OwnDisk, Reason: "its disk " + wiretext.TooSlow + ": the VM waits for it far longer than for a healthy one"}
	}
	return pace.Verdict{}
}
