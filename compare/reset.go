package compare

import "colod/internal/frame"

// This file handles TCP resets in the engine, both the primary's and the client's. It also records
// the client's acknowledgements. flow.go explains the fields of tcpState.

// handlePrimaryRST holds a reset until the data before it is released and the secondary has sent
// the same reset.
func (e *Engine) handlePrimaryRST(now int64, fl *flow, f *Frame) {
	t := &fl.t
	if t.rst != nil {
		e.stats.Repeated++
		e.freeFrame(f)
		return
	}
	if !e.holdFrame(now, fl, f, waitRST) {
		return
	}
	t.rst = f
	e.tryReleaseRST(now, fl)
}

// tryReleaseRST releases the held reset if the secondary has sent the same.
func (e *Engine) tryReleaseRST(now int64, fl *flow) {
	t := &fl.t
	f := t.rst
	if f == nil || t.held.len() > 0 && f.P.Seq.After(t.v) {
		return
	}
	for i := range t.nRST {
		m := t.sRST[i]
		if m.seq != f.P.Seq || m.seq == 0 && m.ack != f.P.Ack || !e.envelopesAgree(f.link.envelope, m.envelope) {
			continue
		}
		t.rst, t.rstOpen = nil, false
		e.unholdFrame(f)
		e.releaseWholeSegment(now, fl, f, WhyAgreed)
		return
	}
}

// handleClientTCP records a client's reset or acknowledgement, and frees the held retransmissions
// that it acknowledges.
func (e *Engine) handleClientTCP(fl *flow, p *frame.Parsed) {
	t := &fl.t
	if p.Flags&frame.SYN != 0 && p.Flags&frame.ACK != 0 && t.issKnown && p.Ack == t.iss+1 && p.WScale < 0 {
		// If the client does not scale its window, neither end does (RFC 7323 section 2.2).
		t.scale = 0
	}
	t.resets.Client(p)
	if p.Flags&frame.RST != 0 {
		if t.resets.Taken() {
			e.swait.stopTimer(fl)
		}
		return
	}
	if p.Flags&frame.ACK == 0 {
		return
	}
	if t.known && p.Ack.After(t.rel) || !t.known && (!t.hintOK || p.Ack.After(t.hint+1)) {
		// It acknowledges bytes that were never released. The 1 allows for a keepalive probe.
		return
	}
	if t.unaOK && p.Ack.AtMost(t.una) {
		return
	}
	t.una, t.unaOK = p.Ack, true
	for i := 0; i < t.again.len(); {
		f := *t.again.at(i)
		if f.link.end.After(t.una) {
			i++
			continue
		}
		t.again.remove(i)
		e.unholdFrame(f)
		e.stats.Repeated++
		e.freeFrame(f)
	}
}

// dropResetConnection drops the held frames of a connection that the client has reset. The copies
// have received the reset at different moments, which is not a divergence. If they have ignored it
// after all, they retransmit the dropped frames like any lost segment.
func (e *Engine) dropResetConnection(fl *flow) {
	e.stats.Reset += uint64(fl.held)
	t := &fl.t
	e.dropHeld(fl)
	e.dropPieces(fl)
	t.ask = span{}
	e.owed.stopTimer(fl)
	e.swait.stopTimer(fl)
}
