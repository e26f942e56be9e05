package compare

import (
	"fmt"
	"time"
)

// This file has the engine's timers, which report a divergence if one copy has not matched the
// other's output in time. Such a timeout is a silence: ReasonSilenceSecondary if the secondary's
// output is missing, and ReasonSilencePrimary if the primary's is. evidence.go can end a wait
// earlier. WarmUp (config.go) is the first second after a checkpoint.

// SetBudget sets the comparison timeout: how long a frame waits for a secondary that is slow.
// Shortly after a checkpoint it may be longer, up to Config.HoldMax.
func (e *Engine) SetBudget(d time.Duration) {
	if d > 0 {
		e.hold = int64(d)
	}
}

// computeTimeout returns the timeout of a wait that began at since.
//
// The secondary is slow after it has loaded a checkpoint: its caches are cold, and an emulator
// translates its code again. A checkpoint for that would only make it slow again. So each timeout
// early in an epoch doubles the timeout for the WarmUp of the next epochs.
func (e *Engine) computeTimeout(since int64) int64 {
	if e.slow == 0 || since-e.resumed >= int64(WarmUp) {
		return e.hold
	}
	return e.limitTimeout(e.hold << e.slow)
}

func (e *Engine) limitTimeout(d int64) int64 {
	if e.holdMax == 0 {
		return d
	}
	return max(min(d, e.holdMax), e.hold)
}

// raiseTimeout records that the secondary was too slow. Shortly after a checkpoint, that doubles
// the timeout for WarmUp. Later it resets that timeout.
func (e *Engine) raiseTimeout(now int64) {
	e.warmWait = max(e.warmWait, e.hold<<maxSlow)
	switch {
	case now-e.resumed >= 2*int64(WarmUp):
		e.slow = 0
	case e.holdMax == 0 || e.hold<<e.slow < e.holdMax:
		e.slow = min(e.slow+1, maxSlow)
	}
}

// lowerTimeout halves the timeout for WarmUp at the end of an epoch, if the secondary needed less
// than a quarter of it.
func (e *Engine) lowerTimeout() {
	if e.slow > 0 && !e.timerOnly && e.warmWait < e.limitTimeout(e.hold<<e.slow)/4 {
		e.slow--
	}
	e.warmWait = 0
}

// noteAgreed records that the secondary has sent the twin of f, a frame of fl.
func (e *Engine) noteAgreed(now int64, fl *flow, f *Frame) {
	arrived := f.link.arrived
	e.measureWork(fl, arrived)
	e.judge.reached = max(e.judge.reached, arrived)
	if e.slow > 0 && arrived-e.resumed < int64(WarmUp) {
		e.warmWait = max(e.warmWait, now-arrived)
	}
}

// computeAckTimeout returns the timeout of the acknowledgement that has waited longest.
func (e *Engine) computeAckTimeout() int64 {
	if e.owed.head == nil {
		return 0
	}
	return max(e.computeTimeout(e.owed.head.owed.since), int64(e.cfg.AckHold))
}

// computeSilenceTimeout returns the timeout for output that only the secondary has sent.
func (e *Engine) computeSilenceTimeout() int64 { return max(e.hold*silenceFactor, int64(silenceLeast)) }

// Deadline returns when Tick must be called next, or 0 if no timer is running.
func (e *Engine) Deadline() int64 {
	if e.unprotected || e.holding || e.buffer {
		return 0
	}
	d := pickEarlier(e.owed.findDeadline(e.computeAckTimeout()), e.swait.findDeadline(e.computeSilenceTimeout()))
	if f := e.held.head; f != nil {
		d = pickEarlier(d, f.link.arrived+e.computeTimeout(f.link.arrived))
		d = pickEarlier(d, e.findEvidenceDeadline(f))
	}
	if d != 0 && e.silentAt != 0 {
		d = max(d, e.silentAt+int64(reportAgain))
	}
	return d
}

// Tick reports a divergence if output or an acknowledgement has waited too long.
func (e *Engine) Tick(now int64) {
	e.finishAllPostponed(now)
	if d := e.Deadline(); d == 0 || now < d {
		return
	}
	before := len(e.out.Divergences)
	if f := e.held.head; f != nil {
		if over, by := e.weighEvidence(now, f, now >= f.link.arrived+e.computeTimeout(f.link.arrived)); over {
			overtaken, passed := by == evidenceCrossed && e.isOvertaken(f), by != noEvidence || e.isPassed(now, f)
			e.startRound()
			e.reportTimeout(now, f)
			if d := e.findSilence(before); d != nil {
				d.Overtaken, d.Passed = overtaken, passed
				if by == noEvidence {
					e.raiseTimeout(now)
				}
			}
			return
		}
	}
	if fl := e.owed.findExpired(now, e.computeAckTimeout()); fl != nil {
		e.startRound()
		e.reportAckTimeout(now, fl)
		if e.findSilence(before) != nil {
			e.raiseTimeout(now)
		}
		return
	}
	if fl := e.swait.findExpired(now, e.computeSilenceTimeout()); fl != nil {
		e.startRound()
		d := Divergence{Reason: ReasonSilencePrimary, Seq: fl.t.v}
		if fl.t.pieces.len() > 0 {
			d.Len = fl.t.pieces.at(0).n
		}
		e.reportDivergence(now, fl, d)
	}
}

// findSilence returns the divergence after the first n in Out if it is a ReasonSilenceSecondary,
// and otherwise nil.
func (e *Engine) findSilence(n int) *Divergence {
	if found := e.out.Divergences[n:]; len(found) > 0 && found[0].Reason == ReasonSilenceSecondary {
		return &found[0]
	}
	return nil
}

// startRound lets divergences be reported again, because no checkpoint has followed the last
// report.
func (e *Engine) startRound() {
	if e.silentAt != 0 {
		e.round++
		e.silentAt = 0
	}
}

// reportAckTimeout reports an acknowledgement or window of the primary that the secondary has not
// matched.
func (e *Engine) reportAckTimeout(now int64, fl *flow) {
	t := &fl.t
	if t.resets.Taken() {
		e.dropResetConnection(fl)
		return
	}
	if p, s := t.p.envelopes.route, t.s.envelopes.route; t.s.ok && !t.isSecondaryBehind() && !e.envelopesAgree(p, s) {
		e.reportEnvelope(now, fl, t.v, p, s)
		return
	}
	e.reportDivergence(now, fl, Divergence{Reason: ReasonSilenceSecondary, Seq: t.v,
		Detail: fmt.Sprintf("the primary acknowledges %d with window %d, the secondary %d with %d", t.p.ack, t.p.win, t.s.ack, t.s.win)})
}
