package compare

import (
	"bytes"

	"colod/internal/frame"
)

// This file compares the primary's held TCP data with the secondary's pieces, and releases what
// matches. A piece is a range of the stream that the secondary has described with one digest. The
// agreed position, tcpState.v, is the sequence number up to which both copies' bytes match. flow.go
// has both.

// advanceStream moves the agreed position as far as both copies' bytes match, and releases the data
// before it.
func (e *Engine) advanceStream(now int64, fl *flow) {
	t := &fl.t
	if !t.known || !t.s.ok || t.syn != nil || fl.broken == e.round || e.awaitsRules(fl) {
		return
	}
	was := t.v
	for e.passHole(t); e.agreeNextPiece(now, fl); e.passHole(t) {
		e.releaseAgreedFrames(now, fl)
	}
	if t.v != was {
		e.releaseAgreed(now, fl)
		e.swait.stopTimerLazily(fl)
	}
	if t.rst != nil {
		e.tryReleaseRST(now, fl)
	}
}

// agreeNextPiece moves the agreed position past one piece or the FIN. It returns false if nothing
// more can be agreed now.
func (e *Engine) agreeNextPiece(now int64, fl *flow) bool {
	t := &fl.t
	for t.pieces.len() > 0 && t.pieces.at(0).end().AtMost(t.v) {
		e.popPiece(t)
	}
	var pc *piece
	if t.pieces.len() > 0 {
		pc = t.pieces.at(0)
	}
	if t.pFIN && t.v == t.pFINSeq && t.held.len() > 0 {
		switch {
		case t.sFIN && t.sFINSeq == t.v:
			if env := (*t.held.at(t.held.len() - 1)).link.envelope; !e.envelopesAgree(env, t.sFINEnvelope) {
				e.reportEnvelope(now, fl, t.v, env, t.sFINEnvelope)
				return false
			}
			t.v++
			return true
		case pc != nil && pc.seq.AtMost(t.v):
			e.reportDivergence(now, fl, Divergence{Reason: ReasonLength, Seq: t.v, Len: uint32(pc.end() - t.v),
				Detail: "the primary closes, the secondary sends more"})
		}
		return false
	}
	if closed := t.sFIN && t.sFINSeq == t.v; closed || pc == nil || pc.seq.After(t.v) {
		if closed {
			if h := t.findHeldEnd(t.v); h != t.v {
				e.reportDivergence(now, fl, Divergence{Reason: ReasonLength, Seq: t.v, Len: uint32(h - t.v),
					Detail: "the secondary closes, the primary sends more"})
			}
		}
		return false
	}
	h := t.findHeldEnd(t.v)
	if h == t.v || !e.checkHeldEnvelopes(now, fl, pc, pc.end().Min(h)) {
		return false
	}
	if pc.twin != nil {
		return e.agreeLocalPiece(now, fl, pc, h)
	}
	if pc.seq == t.v && pc.end().AtMost(h) {
		if !e.matchesPiece(pc, e.collectHeld(t, pc.seq, pc.n)) {
			e.handleMismatch(now, fl, pc.span)
			return false
		}
		t.v = pc.end()
		e.popPiece(t)
		return true
	}
	e.requestNextDigest(fl, span{t.v, uint32(pc.end().Min(h) - t.v)})
	return false
}

// passHole moves the agreed position to the first held frame, if the primary has sent nothing
// before that frame and the secondary has sent its beginning too.
//
// A VM that routes sends such holes for each packet that was lost on its way there. The receiver
// reports the loss only when it gets what follows. Passing a hole releases none of its bytes: when
// they come, they are compared like any retransmission.
func (e *Engine) passHole(t *tcpState) {
	if e.inOrder || t.held.len() == 0 {
		return
	}
	if next := (*t.held.at(0)).link.start; next.After(t.v) && t.isDescribed(next) {
		t.v = next
	}
}

// isDescribed reports whether the secondary has described the byte or the FIN at seq.
func (t *tcpState) isDescribed(seq frame.Num) bool {
	for i := 0; i < t.pieces.len() && t.pieces.at(i).seq.AtMost(seq); i++ {
		if t.pieces.at(i).end().After(seq) {
			return true
		}
	}
	return t.sFIN && t.sFINSeq == seq
}

// matchesPiece reports whether b, which has the length of pc, equals the secondary's bytes there.
func (e *Engine) matchesPiece(pc *piece, b []byte) bool {
	if pc.twin != nil {
		return bytes.Equal(b, pc.twin.Buf[pc.pos:][:len(b)])
	}
	return *e.dig.sum(pc.flow, pc.pos, b) == pc.digest
}

func (e *Engine) popPiece(t *tcpState) {
	t.pieces.dropFirst(1)
	e.npieces--
}

// findHeldEnd returns the end of the held payload that is contiguous from v. It stops looking at
// the end of the first piece.
func (t *tcpState) findHeldEnd(v frame.Num) frame.Num {
	for i := range t.held.len() {
		f := *t.held.at(i)
		if f.link.start.After(v) {
			break
		}
		end := f.link.end
		if pay := f.P.Seq.Add(uint32(f.P.Len())); end.After(pay) {
			end = pay
		}
		if end.After(v) {
			v = end
		}
		if t.pieces.len() > 0 && v.AtLeast(t.pieces.at(0).end()) {
			break
		}
	}
	return v
}

// collectHeld returns the payload [seq, seq+n), all of which must be held. Bytes from several
// frames are joined in a scratch buffer, which the next call reuses.
func (e *Engine) collectHeld(t *tcpState, seq frame.Num, n uint32) []byte {
	join := e.dig.join[:0]
	for i := range t.held.len() {
		b := (*t.held.at(i)).slicePayload(seq)
		if b == nil {
			continue
		}
		if uint32(len(b)) >= n {
			if len(join) == 0 {
				return b[:n]
			}
			e.dig.join = append(join, b[:n]...)
			return e.dig.join
		}
		join = append(join, b...)
		seq, n = seq.Add(uint32(len(b))), n-uint32(len(b))
	}
	return join
}

// slicePayload returns a held frame's payload from seq on, or nil if the frame ends by seq. seq
// must not lie before the frame.
func (f *Frame) slicePayload(seq frame.Num) []byte {
	if f.link.end.AtMost(seq) {
		return nil
	}
	p := &f.P
	off := p.Payload + int(seq-p.Seq)
	return f.Buf[off:min(p.End, off+int(f.link.end-seq))]
}

// releaseAgreed releases all held data before the agreed position. It cuts a frame if needed.
func (e *Engine) releaseAgreed(now int64, fl *flow) {
	e.releaseAgreedFrames(now, fl)
	t := &fl.t
	if t.held.len() == 0 {
		return
	}
	if f := *t.held.at(0); f.link.start.Before(t.v) {
		e.releaseSegment(now, fl, f, f.link.start, t.v, false, true, WhyAgreed)
		f.link.start = t.v
	}
}

// releaseAgreedFrames releases the held frames that end at or before the agreed position.
func (e *Engine) releaseAgreedFrames(now int64, fl *flow) {
	t := &fl.t
	for t.held.len() > 0 {
		f := *t.held.at(0)
		if f.link.end.After(t.v) {
			return
		}
		t.held.dropFirst(1)
		e.unholdFrame(f)
		e.noteAgreed(now, fl, f)
		e.releaseSegment(now, fl, f, f.link.start, f.link.end, true, true, WhyAgreed)
	}
}

// requestNextDigest requests a digest of s, the next held range, unless that request is open. It is
// needed if the secondary's piece includes bytes that the primary has not sent yet, or that are
// already released.
func (e *Engine) requestNextDigest(fl *flow, s span) {
	t := &fl.t
	if t.ask == s {
		return
	}
	t.ask = s
	e.requestDigest(fl, s, true)
}

func (e *Engine) requestDigest(fl *flow, s span, fine bool) {
	e.stats.Asks++
	e.sendMessage(Message{Kind: MessageAsk, Ask: Ask{Flow: fl.sid, Seq: s.seq, Len: s.n, Fine: fine}})
}
