package compare

import (
	"time"

	"colod/internal/frame"
)

// The primary's output is held until its twin, the same output from the secondary, arrives. A twin
// is missing for one of two reasons: the secondary is slow, or it will never send the twin. The
// timeout (timeout.go) is for the first case. This file recognizes the second, by what the
// secondary sends instead.
//
// No evidence is proof: copies that serve clients in a different order look the same until they
// catch up with each other. So a kind of evidence is trusted only for a while after it has lasted
// until the timeout. At other times, equal output costs no checkpoint that the timeout would not
// have cost.
//
// A wait costs the VM nothing while it serves other clients, and a checkpoint stops them all. So
// evidence counts only for the time in which no other output finds its twin.
//
// With trusted evidence the engine waits only a short time, its patience, and learns how long that
// should be. Evidence that vanishes in the second half of the patience shows that this half has
// saved a checkpoint. Evidence that stays shows that it was wasted. The patience rises by half of
// what was saved, and falls by half of what was wasted. It settles where waiting longer costs as
// much as it saves.

// evidence is a sign that the secondary will not send the twin of a held frame.
type evidence uint8

const (
	// evidenceReplaced: the secondary sent another datagram in its place, or the ones after it.
	evidenceReplaced evidence = iota
	// evidenceCrossed: in another flow, the secondary's output has no twin either.
	evidenceCrossed
	// evidencePassed: output that the primary sent later has found its twin. It only shows
	// that a timeout is not for a slow secondary.
	evidencePassed
	evidenceKinds

	noEvidence = evidenceKinds
)

// A patience is counted in 256ths of the time that a checkpoint takes.
const (
	oneCheckpoint = 256
	mostPatience  = 16 * oneCheckpoint

	// probeEvery is how often the engine uses the first patience although it has learned a shorter
	// one. Otherwise it would never notice that longer waits have begun to succeed.
	probeEvery = 16

	// trustTime is how long evidence is trusted after it has last lasted until the timeout. A wait
	// that was cut short does not count, because it might have succeeded.
	trustTime = 30 * time.Second

	// A VM that works on a request sends nothing either. So with evidenceCrossed, output waits at
	// least for the usual work of workFactor responses.
	workFactor = 3

	// A checkpoint is assumed to take firstCost until one is measured, and never less than
	// leastCost.
	firstCost = 10 * time.Millisecond
	leastCost = 2 * time.Millisecond
)

// patiences has the first and the least patience for each kind of evidence. Weaker evidence gets
// more.
var patiences = [evidenceKinds]struct{ first, least int64 }{
	evidenceReplaced: {oneCheckpoint / 4, oneCheckpoint / 8},
	evidenceCrossed:  {oneCheckpoint, oneCheckpoint / 8},
	evidencePassed:   {8 * oneCheckpoint, oneCheckpoint},
}

// learner holds the learned patience for one kind of evidence.
type learner struct {
	trustedUntil int64  // frames that arrive from then on wait for the timeout
	offset       int64  // the learned patience minus the first one
	wasted       uint32 // waits that ended in a divergence
	suspect      int64  // start of the evidence that has lasted for half of the patience; 0: none
}

// judge is the engine's state for weighing evidence. Times are in nanoseconds.
type judge struct {
	learners [evidenceKinds]learner // one for each kind of evidence
	begun    int64                  // when the newest checkpoint began
	cost     int64                  // smoothed duration of a checkpoint
	measured bool                   // cost was measured, and is not just firstCost
	// reached is when the primary's newest frame that has found its twin arrived.
	reached int64
	// work is the smoothed time that the primary needs for one response.
	work int64 `since:"stall"`
}

// measureCheckpoint updates cost with the checkpoint that ends now. A shorter one has more weight
// than a longer one, so that a single slow checkpoint does not make many clients wait.
func (j *judge) measureCheckpoint(now int64) {
	switch took := max(now-j.begun, int64(leastCost)); {
	case !j.measured:
		j.cost, j.measured = took, true
	case took < j.cost:
		j.cost -= (j.cost - took) / 2
	default:
		j.cost += min(took-j.cost, 2*j.cost) / 4
	}
}

// clearSuspects forgets the running waits, from which nothing can be learned.
func (j *judge) clearSuspects() {
	for k := range j.learners {
		j.learners[k].suspect = 0
	}
}

// computePatience returns how long evidence of kind k must last, in nanoseconds.
func (e *Engine) computePatience(k evidence) int64 {
	l := &e.judge.learners[k]
	parts := patiences[k].first + l.offset
	if l.wasted%probeEvery == 0 {
		parts = max(parts, patiences[k].first)
	}
	patience := min(e.judge.cost, e.hold/2) * parts / oneCheckpoint
	if k == evidenceCrossed && !e.hasty {
		return max(patience, workFactor*e.judge.work)
	}
	return patience
}

// measureWork updates judge.work with a response of the primary in fl. The work on it began with
// its request, or with the previous response. One that took longer than the timeout has probably
// waited for something, and counts only up to the timeout.
func (e *Engine) measureWork(fl *flow, arrived int64) {
	if j := &e.judge; fl.asked != 0 && arrived > j.reached {
		took := arrived - max(fl.asked, j.reached, e.resumed)
		j.work += (min(max(took, 0), e.hold) - j.work) / 16
	}
}

// adjustPatience changes the patience with evidence of kind k, within its bounds.
func (e *Engine) adjustPatience(k evidence, by int64) {
	l, p := &e.judge.learners[k], patiences[k]
	l.offset = min(max(p.first+l.offset+by, p.least), mostPatience) - p.first
}

// findEvidence returns when evidence of kind k against the held frame f began, or 0 if there is
// none.
func (e *Engine) findEvidence(k evidence, f *Frame) int64 {
	fl, arrived := f.link.fl, f.link.arrived
	if e.timerOnly || isHousekeeping(fl.key.Kind) || e.awaitsRules(fl) {
		return 0
	}
	switch {
	case k == evidenceReplaced && fl.d.replaced != 0:
		return max(arrived, fl.d.replaced)
	case k == evidenceCrossed && e.swait.head != nil && !isCatchingUp(f):
		// weighEvidence first drops a head that has stopped waiting.
		return max(arrived, e.swait.head.swait.place)
	case k == evidencePassed && e.judge.reached > arrived && !isCatchingUp(f):
		return arrived
	}
	return 0
}

// isCatchingUp reports whether the secondary has sent what f waits for, and only a message from its
// host is missing.
func isCatchingUp(f *Frame) bool {
	t := &f.link.fl.t
	return f.link.wait == waitAgain || f.link.wait == waitSYN && t.sSYN || t.pieces.len() > 0
}

// noteReplaced records that the secondary has sent something other than the first held datagram of
// fl.
func (fl *flow) noteReplaced(now int64) {
	if d := &fl.d; d.replaced == 0 && d.held.len() > 0 {
		d.replaced = now
	}
}

// computeDue returns when evidence of kind k against f, which began at since, will have lasted for
// the time lasts. It returns 0 if that does not depend on the clock. evidencePassed lasts only as
// far as the secondary has got, so a paused secondary adds nothing to it.
func (e *Engine) computeDue(k evidence, f *Frame, since, lasts int64) int64 {
	switch {
	case since == 0, k == evidencePassed && e.judge.reached < since+lasts:
		return 0
	case k == evidenceCrossed && e.hasty:
		return e.computeHastyDue(f, since, lasts)
	}
	return since + lasts
}

// findStall returns when evidence that began at since started to cost the VM time: no output has
// found its twin from then on. So evidencePassed never ends a wait before the timeout.
// Ending the wait in that case was rejected, because a later match shows that the VM is working, so
// the wait costs it nothing.
func (e *Engine) findStall(since int64) int64 {
	if since == 0 || e.hasty {
		return since
	}
	return max(since, e.judge.reached)
}

// findEvidenceDeadline returns when weighEvidence must next examine f, or 0.
func (e *Engine) findEvidenceDeadline(f *Frame) (first int64) {
	for k := range evidenceKinds {
		since := e.findEvidence(k, f)
		if since == 0 || f.link.arrived >= e.judge.learners[k].trustedUntil {
			continue
		}
		lasts := e.computePatience(k)
		if e.judge.learners[k].suspect != since {
			lasts /= 2
		}
		first = pickEarlier(first, e.computeDue(k, f, e.findStall(since), lasts))
	}
	return first
}

// reviewSuspects raises the patience for evidence that has vanished in the second half of the
// patience. Evidence that was only replaced by new evidence has saved nothing.
func (e *Engine) reviewSuspects(now int64) {
	if e.timerOnly {
		return
	}
	e.swait.findExpired(now, e.computePatience(evidenceCrossed)/2)
	for k := range evidenceKinds {
		l := &e.judge.learners[k]
		if l.suspect == 0 {
			continue
		}
		var since int64
		if e.held.head != nil {
			since = e.findEvidence(k, e.held.head)
		}
		if since == 0 || since > l.suspect+e.computePatience(k) {
			e.adjustPatience(k, oneCheckpoint/2)
		}
		if since != l.suspect {
			l.suspect = 0
		}
	}
}

// weighEvidence reports whether the wait for the twin of f, the oldest held frame, is over, and by
// which evidence. With timedOut it is over anyway.
func (e *Engine) weighEvidence(now int64, f *Frame, timedOut bool) (over bool, by evidence) {
	hasLasted := func(k evidence, since, lasts int64) bool {
		if !timedOut {
			since = e.findStall(since)
		}
		due := e.computeDue(k, f, since, lasts)
		return due != 0 && due <= now
	}
	e.reviewSuspects(now)
	for k := range evidenceKinds {
		l, since := &e.judge.learners[k], e.findEvidence(k, f)
		patience := e.computePatience(k)
		if !hasLasted(k, since, patience/2) {
			continue
		}
		if f.link.arrived >= l.trustedUntil {
			if timedOut {
				l.trustedUntil = now + int64(trustTime)
				return true, k
			}
			continue
		}
		l.suspect = since
		if timedOut || hasLasted(k, since, patience) {
			if timedOut {
				l.trustedUntil = now + int64(trustTime)
			}
			l.suspect = 0
			l.wasted++
			e.adjustPatience(k, -(patiences[k].first+l.offset)/4)
			return true, k
		}
	}
	return timedOut, noEvidence
}

// isOvertaken reports whether the two copies have responded to different clients: the primary to
// the client of the held frame f, and the secondary to another.
func (e *Engine) isOvertaken(f *Frame) bool {
	other := e.swait.head
	return f.link.wait == waitData && other != nil && other.key.Kind == frame.KindTCP && other.t.pieces.len() > 0
}

// isPassed reports whether the secondary was busy with other output while f waited: it is ahead in
// another flow, or it has kept up with the primary for more than half of the wait. Only reports use
// this, so the evidence need not have lasted.
func (e *Engine) isPassed(now int64, f *Frame) bool {
	keptUp := e.findEvidence(evidencePassed, f) != 0 && e.judge.reached-f.link.arrived > now-e.judge.reached
	return keptUp || e.findEvidence(evidenceCrossed, f) != 0 && e.isOvertaken(f)
}

// pickEarlier returns the earlier of two times, where 0 stands for none.
func pickEarlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
