package compare

import "colod/internal/frame"

// This file handles the describer's replies to the engine's requests for digests. The engine asks
// for the range of a retransmission (repeat.go), or for held data that the secondary has cut into
// other segments (advance.go). The agreed position, tcpState.v, is the sequence number up to which
// both copies' bytes match.

// requestRetransmitDigests requests a digest for each held retransmission that has no request under
// the flow's current number.
func (e *Engine) requestRetransmitDigests(fl *flow) {
	t := &fl.t
	for i := range t.again.len() {
		if f := *t.again.at(i); f.link.index != uint64(fl.sid) {
			f.link.index = uint64(fl.sid)
			e.requestDigest(fl, findRetransmitSpan(t, f), false)
		}
	}
}

// handleReply compares a requested digest with the held retransmission or the held data that it is
// for.
func (e *Engine) handleReply(now int64, fl *flow, d *Descriptor) {
	t := &fl.t
	pos := uint64(d.Hi)<<32 | uint64(d.Seq)
	for i := range t.again.len() {
		f := *t.again.at(i)
		s := findRetransmitSpan(t, f)
		if s.seq != d.Seq || s.n != d.Len {
			continue
		}
		off := f.P.Payload + int(s.seq-f.P.Seq)
		if *e.dig.sum(d.Flow, pos, f.Buf[off:off+int(s.n)]) != d.Digests[0] {
			e.handleMismatch(now, fl, s)
			return
		}
		t.again.remove(i)
		e.unholdFrame(f)
		e.releaseSegment(now, fl, f, f.link.start, f.link.end, true, true, WhyAgreed)
		return
	}
	if t.ask == (span{d.Seq, d.Len}) {
		t.ask = span{}
	}
	if !t.known || d.Seq != t.v || d.Len == 0 || t.findHeldEndUpTo(d.Seq.Add(d.Len)).Before(d.Seq.Add(d.Len)) {
		return
	}
	if *e.dig.sum(d.Flow, pos, e.collectHeld(t, d.Seq, d.Len)) != d.Digests[0] {
		e.handleMismatch(now, fl, span{d.Seq, d.Len})
		return
	}
	t.v = d.Seq.Add(d.Len)
	e.releaseAgreed(now, fl)
	e.advanceStream(now, fl)
	e.releaseCommonAck(now, fl, false)
}

// findHeldEndUpTo is findHeldEnd from the agreed position, but looks as far as to.
func (t *tcpState) findHeldEndUpTo(to frame.Num) frame.Num {
	v := t.v
	for i := range t.held.len() {
		f := *t.held.at(i)
		if f.link.start.After(v) || v.AtLeast(to) {
			break
		}
		v = v.Max(f.link.end.Min(f.P.Seq.Add(uint32(f.P.Len()))))
	}
	return v
}

// handleGone handles the answer that the describer has freed a requested range, because the client
// has acknowledged it. A retransmission of that range is not needed any more.
func (e *Engine) handleGone(now int64, fl *flow, d *Descriptor) {
	t := &fl.t
	for i := range t.again.len() {
		f := *t.again.at(i)
		if s := findRetransmitSpan(t, f); s.seq == d.Seq && s.n == d.Len {
			t.again.remove(i)
			e.unholdFrame(f)
			e.stats.Repeated++
			e.freeFrame(f)
			return
		}
	}
	if t.ask != (span{d.Seq, d.Len}) {
		return
	}
	t.ask = span{}
	if d.Seq != t.v {
		e.advanceStream(now, fl)
		return
	}
	if t.known {
		e.reportDivergence(now, fl, Divergence{Reason: ReasonLost, Seq: d.Seq, Len: d.Len,
			Detail: "the secondary's bytes are not kept any more"})
	}
}
