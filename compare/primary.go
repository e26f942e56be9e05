package compare

import "colod/internal/frame"

// This file takes the primary's TCP segments into the engine, and holds their data for comparison.
// The agreed position, tcpState.v, is the sequence number up to which both copies' bytes match. A
// piece is a range that the secondary has described with one digest. flow.go explains the fields,
// and advance.go compares the held data.

// handlePrimaryTCP handles a segment of the primary.
func (e *Engine) handlePrimaryTCP(now int64, fl *flow, f *Frame) {
	p := &f.P
	if p.Flags&frame.SYN != 0 {
		e.handlePrimarySYN(now, fl, f)
		return
	}
	if usesMultipath(f, f.link.envelope) {
		fl.t.multipath = true
	}
	if fl.t.multipath && !e.unprotected {
		e.holdForCheckpoint(now, fl, f)
		return
	}
	e.learnHeader(fl, f)
	if e.unprotected {
		e.releaseUnchecked(now, fl, f, WhySolo)
		return
	}
	if fl.sid == 0 {
		e.followReroute(fl, f)
	}
	switch {
	case p.Flags&frame.RST != 0:
		e.handlePrimaryRST(now, fl, f)
	case p.Len() == 0 && p.Flags&frame.FIN == 0:
		e.handlePrimaryAck(now, fl, f)
	default:
		e.handlePrimaryData(now, fl, f)
	}
	e.updateSecondaryTimer(now, fl)
}

// learnHeader records the header fields of a segment of the primary in the flow's state.
func (e *Engine) learnHeader(fl *flow, f *Frame) {
	t, p := &fl.t, &f.P
	isReset := p.Flags&frame.RST != 0
	if route := f.link.envelope.Route(); !fl.pSeen || !isReset && route != t.p.envelopes.route {
		e.reroutes.add(reroute{t.p.envelopes.route, route})
		fl.pSeen = true
		t.tmpl.Learn(f.Buf, p)
	}
	if !isReset {
		t.p.envelopes.record(f.link.envelope, p.SegEnd() == p.Seq)
	}
	if !e.lenient {
		t.forgetFarPositions()
	}
	if !t.hintOK || p.Seq.After(t.hint) { // a keepalive probe has a lower number
		t.hint, t.hintOK = p.Seq, true
	}
	if p.HasTS {
		t.hasTS, t.pTS, t.pEcr = true, frame.Num(p.TSVal), p.TSEcr
	}
	if p.Flags&frame.ACK != 0 && !isReset {
		t.p.recordAck(p.Ack, p.Window, t.scale, p.Flags&frame.SYN != 0)
		for i := range p.SACKLen / 8 {
			l, r := p.SACK(f.Buf, i)
			t.p.sack.add(l, r)
		}
	}
}

// releaseUnchecked releases a segment that needs no comparison, and records its data and
// acknowledgement as released.
func (e *Engine) releaseUnchecked(now int64, fl *flow, f *Frame, why Why) {
	t, p := &fl.t, &f.P
	if p.Flags&frame.RST == 0 {
		end := p.SegEnd()
		if p.Flags&frame.SYN != 0 || end != p.Seq {
			t.noteSentRange(p.Seq, end)
			if p.Flags&frame.FIN != 0 {
				t.pFIN, t.pFINSeq = true, end-1
			}
			t.v = t.pmax
			if end.After(t.rel) {
				t.rel, fl.asked = end, 0
			}
		}
		if p.Flags&frame.ACK != 0 {
			e.noteReleasedAck(fl, p.Ack, p.Window)
		}
	}
	e.removeMultipathOffer(f, why)
	e.releaseWholeSegment(now, fl, f, why)
}

// noteSentRange records that the primary has sent the range [s, end). The first range sets the
// agreed position.
func (t *tcpState) noteSentRange(s, end frame.Num) {
	if !t.known {
		t.known = true
		t.v = s
		if t.unaOK && t.una.After(s) {
			t.v = t.una
		}
		t.pmax, t.rel, t.base = t.v, t.v, t.v
	}
	if end.After(t.pmax) {
		// length is far from the other fields in memory, so it is written once per MiB.
		if moved := end&^(1<<20-1) - t.pmax&^(1<<20-1); moved != 0 {
			t.length += uint64(moved)
		}
		t.pmax = end
	}
}

// handlePrimaryData handles a segment with payload or FIN.
func (e *Engine) handlePrimaryData(now int64, fl *flow, f *Frame) {
	t, p := &fl.t, &f.P
	s, end := p.Seq, p.SegEnd()
	t.noteSentRange(s, end)
	if p.Flags&frame.FIN != 0 && !t.pFIN {
		t.pFIN, t.pFINSeq = true, end-1
	}
	if end.AtMost(t.v) {
		e.handleRetransmission(now, fl, f)
		return
	}
	// Only bytes that are neither agreed nor held are new. If they form several ranges, the first
	// is held, and the primary will retransmit the rest.
	i := t.held.len()
	if i == 0 && s == t.v && e.tryReleaseAtOnce(now, fl, f, end) {
		return
	}
	if s.Before(t.v) {
		s = t.v
	}
	for i > 0 {
		h := *t.held.at(i - 1)
		if h.link.start.AtMost(s) {
			if h.link.end.After(s) {
				s = h.link.end
			}
			break
		}
		i--
	}
	if i < t.held.len() {
		end = end.Min((*t.held.at(i)).link.start)
	}
	if s.AtLeast(end) {
		e.stats.Repeated++
		e.freeFrame(f)
		return
	}
	f.link.start, f.link.end = s, end
	if !e.holdFrame(now, fl, f, waitData) {
		return
	}
	if i == t.held.len() {
		t.held.push(f)
	} else {
		t.held.insert(i, f)
	}
	e.advanceStream(now, fl)
}

// tryReleaseAtOnce is the fast path, which most data takes. It releases f if the secondary's first
// piece has exactly its range and matches. With Config.Local, the pieces need only cover the range.
//
// f must begin at the agreed position and end at end, and no data may be held. If the result is
// false, nothing has changed.
func (e *Engine) tryReleaseAtOnce(now int64, fl *flow, f *Frame, end frame.Num) bool {
	t, p := &fl.t, &f.P
	if t.pieces.len() == 0 || p.Flags&frame.FIN != 0 || !t.s.ok || t.syn != nil || fl.broken == e.round {
		return false
	}
	pc := t.pieces.at(0)
	if !e.envelopesAgree(f.link.envelope, pc.envelope) {
		return false
	}
	if t.pieces.len() > 1 && t.pieces.at(1).seq.Before(end) && !e.piecesHaveEnvelope(t, f.link.envelope, end) {
		return false
	}
	if pc.twin != nil {
		n, same := t.matchLocalPieces(p.Seq, f.Buf[p.Payload:p.End])
		if !same {
			return false
		}
		t.pieces.dropFirst(n)
		e.npieces -= n
	} else {
		if pc.seq != p.Seq || pc.end() != end || !e.matchesPiece(pc, f.Buf[p.Payload:p.End]) {
			return false
		}
		e.popPiece(t)
	}
	t.v = end
	e.noteAgreed(now, fl, f)
	e.releaseSegment(now, fl, f, p.Seq, end, true, true, WhyAgreed)
	e.swait.stopTimerLazily(fl)
	if t.rst != nil {
		e.tryReleaseRST(now, fl)
	}
	return true
}
