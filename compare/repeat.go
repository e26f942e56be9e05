package compare

import "colod/internal/frame"

// This file handles the primary's TCP retransmissions. They lie before the agreed position, the
// sequence number up to which both copies' bytes have matched (tcpState.v in flow.go). The engine
// keeps no released bytes, so it holds a retransmission in tcpState.again and requests the
// secondary's digest of that range. reply.go handles the answer.

// handleRetransmission handles a segment whose bytes all lie before the agreed position. It repeats
// released bytes, or fills a hole. Bytes that are neither acknowledged by the client nor covered by
// a checkpoint are compared.
func (e *Engine) handleRetransmission(now int64, fl *flow, f *Frame) {
	t, p := &fl.t, &f.P
	if !t.s.ok && p.Flags&frame.ACK != 0 {
		// The header cannot be limited before the secondary has acknowledged anything. The primary
		// will retransmit the segment again.
		e.deferAck(now, fl, f)
		return
	}
	if !e.isRecentEnvelope(t, f.link.envelope) {
		e.parkSegment(now, fl, f)
		return
	}
	payEnd := p.Seq.Add(uint32(p.Len()))
	lo := p.Seq
	if t.unaOK && t.una.After(lo) {
		lo = t.una
	}
	end := p.SegEnd()
	if isAgreedFIN := t.sFIN && t.sFINSeq == payEnd; !isAgreedFIN && !e.inOrder {
		end = payEnd // a FIN within a hole has not been compared, and is left out
	}
	switch {
	case lo.AtLeast(end): // the client has all of it
		e.releaseHeader(now, fl, f, WhyAgreed)
		return
	case lo.AtLeast(payEnd): // only the FIN is left, and it is agreed
		e.releaseSegment(now, fl, f, lo, end, true, true, WhyAgreed)
		return
	case t.coverOK && payEnd.AtMost(t.covered):
		e.releaseSegment(now, fl, f, lo, end, true, true, WhyCovered)
		return
	}
	if t.again.len() >= e.cfg.MaxFlowFrames {
		e.stats.Repeated++
		e.freeFrame(f)
		return
	}
	for i := range t.again.len() {
		if g := *t.again.at(i); g.link.start == lo && g.link.end == end {
			e.stats.Repeated++
			e.freeFrame(f)
			return
		}
	}
	f.link.start, f.link.end = lo, end
	if !e.holdFrame(now, fl, f, waitAgain) {
		return
	}
	t.again.push(f)
	if fl.sid != 0 {
		e.requestRetransmitDigests(fl)
	}
}

// findRetransmitSpan returns the part of a retransmitted segment that must be compared.
func findRetransmitSpan(t *tcpState, f *Frame) span {
	s, end := f.link.start, f.P.Seq.Add(uint32(f.P.Len()))
	if t.coverOK {
		s = s.Max(t.covered)
	}
	return span{s, uint32(end - s)}
}
