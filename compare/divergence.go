package compare

import (
	"fmt"
	"time"

	"colod/internal/frame"
)

// This file makes the engine's reports of divergences, for a mismatch, a timeout or an overflow. To
// locate the first differing byte, the engine requests the secondary's bytes, and then reports the
// divergence again. A flow reports once per round, which usually lasts until the next checkpoint
// (Engine.round). Rules are tolerances, and a doubt is a difference that a rule may still hide
// (tolerance_flow.go).

// excerptLen bounds the bytes of each side in a Divergence. maxReports bounds the reports that wait
// for the secondary's bytes.
const (
	excerptLen = 32
	maxReports = 16
)

// report is a divergence that waits for the secondary's bytes, to find its exact position.
type report struct {
	d    Divergence // as first reported
	mine []byte     // the primary's bytes of the range
	at   []place    // where these bytes were in the primary's frames
	base uint64     // stream position of mine[0]
}

// place maps report.mine to a frame: the bytes from index pos on were at offset off in their
// Ethernet frame.
type place struct{ pos, off int }

// reportDivergence adds d to Out, once per flow and round. If fl is nil, d concerns no flow, and is
// reported once per reason and round.
func (e *Engine) reportDivergence(now int64, fl *flow, d Divergence) {
	e.reportExamined(now, fl, d, nil)
}

// reportExamined is reportDivergence with the window on which the flow's rules have failed, or nil.
func (e *Engine) reportExamined(now int64, fl *flow, d Divergence, w *window) {
	if e.unprotected {
		return
	}
	if fl != nil {
		d.Key = fl.key
		switch d.Reason {
		case ReasonPayload, ReasonLength, ReasonFlags, ReasonOptions, ReasonUnparsable:
			fl.broken = e.round
		}
		if fl.reported == e.round {
			return
		}
		fl.reported = e.round
		e.addFlowDetails(now, fl, &d)
		if fl.tol != nil {
			d.Rule = e.blameRule(fl, &d, w)
		}
	} else {
		if e.reported[d.Reason] == e.round {
			return
		}
		e.reported[d.Reason] = e.round
	}
	e.nextID++
	d.ID, d.Epoch = e.nextID, e.epoch
	if d.Reason != ReasonPayload && d.Reason != ReasonUnparsable {
		d.Final = true
	}
	if e.silentAt == 0 {
		e.silentAt = now
	}
	e.stats.Diverged++
	e.out.Divergences = append(e.out.Divergences, d)
}

// reportOverflow reports that a bound was reached.
func (e *Engine) reportOverflow(now int64, what string) {
	if e.reported[ReasonQueue] == e.round {
		return
	}
	e.reportDivergence(now, nil, Divergence{Reason: ReasonQueue, Detail: "bound on " + what + " reached"})
}

// handleMismatch handles a range s in which the streams differ. It requests the secondary's bytes,
// either to try the tolerances or to locate the difference for the report.
func (e *Engine) handleMismatch(now int64, fl *flow, s span) {
	if fl.tol != nil && e.doubtRange(fl, s) {
		return
	}
	if id := e.reportMismatch(now, fl, s, nil); id != 0 {
		e.sendMessage(Message{Kind: MessageAskRaw, Ask: Ask{Flow: fl.sid, Seq: s.seq, Len: s.n, ID: id}})
	}
}

// reportMismatch reports that the range s differs. It returns the ID with which Raw completes the
// report, or 0 if no bytes need to be requested. w is as in reportExamined.
func (e *Engine) reportMismatch(now int64, fl *flow, s span, w *window) uint32 {
	t := &fl.t
	d := Divergence{Reason: ReasonPayload, Seq: s.seq, Len: s.n}
	if fl.reported == e.round || len(e.reports) >= maxReports {
		d.Final = len(e.reports) >= maxReports
		e.reportExamined(now, fl, d, w)
		return 0
	}
	e.reportExamined(now, fl, d, w)
	r := report{d: e.out.Divergences[len(e.out.Divergences)-1]}
	add := func(f *Frame) {
		p := &f.P
		from, to := s.seq.Max(f.link.start), s.seq.Add(s.n).Min(p.Seq.Add(uint32(p.Len())))
		if !from.Before(to) {
			return
		}
		off := p.Payload + int(from-p.Seq)
		r.at = append(r.at, place{len(r.mine), off - frame.VnetLen})
		r.mine = append(r.mine, f.Buf[off:off+int(to-from)]...)
	}
	if s.seq.AtLeast(t.v) {
		for i := range t.held.len() {
			add(*t.held.at(i))
		}
	} else {
		for i := range t.again.len() {
			if f := *t.again.at(i); findRetransmitSpan(t, f) == s {
				add(f)
				break
			}
		}
	}
	r.base = uint64(s.seq - t.base)
	if t.issKnown {
		r.d.Absolute, r.base = true, uint64(s.seq-t.iss-1)
	}
	if !e.lenient {
		r.base = t.extendPosition(uint32(r.base))
	}
	e.reports = append(e.reports, r)
	return r.d.ID
}

// addFlowDetails fills in when each copy sent its output.
func (e *Engine) addFlowDetails(now int64, fl *flow, d *Divergence) {
	d.PrimaryTime, d.SecondaryTime = fl.pTime, fl.sTime
	var oldest *Frame
	switch {
	case fl.t.held.len() > 0:
		oldest = *fl.t.held.at(0)
	case fl.d.held.len() > 0:
		oldest = *fl.d.held.at(0)
	case fl.t.syn != nil:
		oldest = fl.t.syn
	case fl.t.rst != nil:
		oldest = fl.t.rst
	case fl.t.again.len() > 0:
		oldest = *fl.t.again.at(0)
	}
	if oldest != nil {
		d.PrimaryTime, d.Waited = oldest.KTime, max(now-oldest.link.arrived, 0)
	}
}

// Raw takes the secondary's bytes that the engine has requested, for a doubt or to complete a
// report.
func (e *Engine) Raw(now int64, raw *Raw) {
	if !e.settleDoubt(now, raw) {
		e.locateDifference(raw, 0)
	}
}

// locateDifference completes the report that requested raw. It searches for the first difference
// from offset first on.
func (e *Engine) locateDifference(raw *Raw, first int) {
	for i := range e.reports {
		r := &e.reports[i]
		if r.d.ID != raw.ID {
			continue
		}
		d := r.d
		d.Final = true
		n := min(len(r.mine), len(raw.Data))
		at := min(first, n)
		for at < n && r.mine[at] == raw.Data[at] {
			at++
		}
		switch {
		case at < n || len(r.mine) != len(raw.Data) && at == n && d.Key.Kind != frame.KindTCP:
			d.Exact, d.Position, d.Offset = true, r.base+uint64(at), at
			for _, p := range r.at {
				if p.pos <= at {
					d.FrameOffset = p.off + at - p.pos
				}
			}
			d.Primary = append([]byte(nil), r.mine[at:min(at+excerptLen, len(r.mine))]...)
			d.Secondary = append([]byte(nil), raw.Data[at:min(at+excerptLen, len(raw.Data))]...)
			from, to := max(0, at-e.cfg.Context), at+e.cfg.Context
			d.Around = at - from
			d.PrimaryAround = append([]byte(nil), r.mine[from:min(to, len(r.mine))]...)
			d.SecondaryAround = append([]byte(nil), raw.Data[from:min(to, len(raw.Data))]...)
			if fl := e.flows[d.Key]; fl != nil && d.Epoch == e.epoch && len(r.mine) == len(raw.Data) {
				addLaterPieces(e, &fl.t, &d, to-len(r.mine))
			}
		case len(raw.Data) < len(r.mine):
			d.Detail = fmt.Sprintf("the secondary's node keeps %d of %d bytes, and those agree", len(raw.Data), len(r.mine))
		default:
			d.Detail = "the bytes agree and their digests do not"
		}
		e.reports = append(e.reports[:i], e.reports[i+1:]...)
		e.out.Divergences = append(e.out.Divergences, d)
		return
	}
}

// addLaterPieces continues the bytes of d, within room, with the held pieces behind its range that
// the digests show to be equal. A report can then judge a response of several segments. It changes
// no state.
func addLaterPieces(e *Engine, t *tcpState, d *Divergence, room int) {
	next := d.Seq.Add(d.Len)
	const mostPieces = 128 // each one searches the held frames
	for i := 0; i < min(t.pieces.len(), mostPieces) && t.known && t.v == d.Seq; i++ {
		pc := t.pieces.at(i)
		if pc.end().AtMost(next) {
			continue
		}
		if room -= int(pc.n); room < 0 || pc.seq != next || pc.twin != nil || t.findHeldEndUpTo(pc.end()).Before(pc.end()) {
			return
		}
		b := e.collectHeld(t, pc.seq, pc.n)
		if !e.matchesPiece(pc, b) {
			d.Detail = DetailLaterSegments
			return
		}
		d.PrimaryAround, d.SecondaryAround, next = append(d.PrimaryAround, b...), append(d.SecondaryAround, b...), pc.end()
	}
}

// closeReports completes the open reports without a position, because their bytes will not arrive.
func (e *Engine) closeReports() {
	for i := range e.reports {
		d := e.reports[i].d
		d.Final, d.Detail = true, "the secondary's bytes did not come before the checkpoint"
		e.out.Divergences = append(e.out.Divergences, d)
	}
	clear(e.reports)
	e.reports = e.reports[:0]
}

// reportTimeout reports f, the frame that has waited longest for the secondary.
func (e *Engine) reportTimeout(now int64, f *Frame) {
	fl, p := f.link.fl, &f.P
	if fl.t.resets.Taken() {
		e.dropResetConnection(fl)
		return
	}
	if fl.tol != nil && e.expireDoubt(now, fl) {
		return
	}
	switch f.link.wait {
	case waitDatagram:
		e.reportDatagramTimeout(now, fl, f)
	case waitSYN:
		detail := "the secondary " + DetailNotOpened
		if fl.t.sSYN {
			detail = "the peer does not confirm the announcement"
		} else if fl.t.nRST > 0 {
			e.reportDivergence(now, fl, Divergence{Reason: ReasonFlags, Seq: p.Seq, Detail: "the secondary refuses the connection"})
			return
		}
		e.reportDivergence(now, fl, Divergence{Reason: ReasonSilenceSecondary, Seq: p.Seq, Len: 1, Detail: detail})
	case waitCheckpoint:
		e.reportMultipath(now, fl, f)
	case waitEnvelope:
		if fl.sid == 0 {
			e.reportDivergence(now, fl, Divergence{Reason: ReasonSilenceSecondary, Seq: p.Seq, Len: uint32(p.Len())})
			return
		}
		e.reportEnvelope(now, fl, p.Seq, f.link.envelope, fl.t.s.envelopes.route)
	case waitRST:
		if t := &fl.t; t.nRST > 0 && t.sRST[t.nRST-1].seq == p.Seq && !e.envelopesAgree(f.link.envelope, t.sRST[t.nRST-1].envelope) {
			e.reportEnvelope(now, fl, p.Seq, f.link.envelope, t.sRST[t.nRST-1].envelope)
			return
		}
		// The secondary may only be slow, as after a checkpoint; see computeTimeout.
		if fl.sTime == 0 && fl.next == nil {
			e.reportDivergence(now, fl, Divergence{Reason: ReasonSilenceSecondary, Seq: p.Seq, Detail: "the secondary does not answer the connection that the primary refuses"})
			return
		}
		e.reportDivergence(now, fl, Divergence{Reason: ReasonFlags, Seq: p.Seq, Detail: "the primary resets, the secondary does not"})
	default:
		d := Divergence{Reason: ReasonSilenceSecondary, Seq: f.link.start, Len: uint32(f.link.end - f.link.start),
			Detail: fl.t.formatProgress(now, f)}
		if fl.t.rstOpen {
			d.Reason, d.Detail = ReasonFlags, "the secondary resets, the primary does not"
		}
		e.reportDivergence(now, fl, d)
	}
}

// formatProgress describes the state of the stream in which f waits, for a report.
func (t *tcpState) formatProgress(now int64, f *Frame) string {
	s := fmt.Sprintf("held %v as %d of %d frames, agreed to %d, sent to %d", time.Duration(now-f.link.arrived), f.link.wait, t.held.len(), t.v, t.pmax)
	if n := t.pieces.len(); n > 0 {
		s += fmt.Sprintf(", described from %d to %d", t.pieces.at(0).seq, t.pieces.at(n-1).end())
	}
	if t.ask.n > 0 {
		s += fmt.Sprintf(", asked for %d bytes from %d", t.ask.n, t.ask.seq)
	}
	return s + fmt.Sprintf(", acknowledged by clients to %d", t.una)
}

// updateSecondaryTimer runs the flow's timer in Engine.swait while the flow has output from the
// secondary only.
func (e *Engine) updateSecondaryTimer(now int64, fl *flow) {
	t := &fl.t
	open := false
	switch {
	case fl.key.Kind == frame.KindTCP:
		open = !t.resets.Taken() && (t.rstOpen && t.rst == nil || t.sSYN && !fl.pSeen || fl.next != nil ||
			t.held.len() == 0 && (t.pieces.len() > 0 && t.pieces.at(t.pieces.len()-1).end().After(t.v) ||
				t.sFIN && t.known && t.sFINSeq.AtLeast(t.v)))
	case isHousekeeping(fl.key.Kind):
		return
	default:
		open = fl.d.said.len() > 0 && fl.d.held.len() == 0
	}
	if !open {
		e.swait.stopTimerLazily(fl)
		return
	}
	e.swait.startTimer(fl, now)
}

func formatOptions(p, s synOptions) string {
	return fmt.Sprintf("primary mss %d wscale %d sack %t timestamps %t, secondary mss %d wscale %d sack %t timestamps %t",
		p.mss, p.wscale, p.sackPerm, p.hasTS, s.mss, s.wscale, s.sackPerm, s.hasTS)
}
