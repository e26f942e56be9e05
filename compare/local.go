package compare

import (
	"bytes"

	"colod/internal/frame"
)

// This file compares the secondary's bytes directly, without digests, if Config.Local is set.
// Engine and describer then run in one process, so a piece, a range of the secondary's TCP stream
// (flow.go), can point to the secondary's frame in its field twin.

// lendFrame puts f itself into desc instead of digests of [lo, hi), and reports whether it did. It
// does so only if f will be kept for all of that range, so that the bytes stay valid until the
// client has acknowledged them. whole is the range that f occupies.
func (d *Describer) lendFrame(fl *dflow, f *Frame, desc *Descriptor, whole span, lo, hi frame.Num) bool {
	at := d.findInsertion(fl, whole.seq, whole.seq.Add(whole.n))
	if at.start.After(lo) || at.end.Before(hi) || d.kept.n+1 > d.cfg.MaxFrames || d.kept.bytes+int64(len(f.Buf)) > d.cfg.MaxBytes {
		return false
	}
	desc.Seq, desc.Len = lo, uint32(hi-lo)
	desc.Piece = desc.Len
	desc.Twin, desc.TwinAt = f, f.P.Payload+int(lo-whole.seq)
	return true
}

// agreeLocalPiece is agreeNextPiece for a piece with the secondary's bytes. It compares all of the
// piece that is held, up to h, wherever the copies have cut their segments.
func (e *Engine) agreeLocalPiece(now int64, fl *flow, pc *piece, h frame.Num) bool {
	t := &fl.t
	n := uint32(pc.end().Min(h) - t.v)
	at := int(pc.pos) + int(t.v-pc.seq)
	if !matchesHeld(t, t.v, pc.twin.Buf[at:at+int(n)]) {
		e.handleMismatch(now, fl, span{t.v, n})
		return false
	}
	t.v = t.v.Add(n)
	if t.v == pc.end() {
		e.popPiece(t)
	}
	return true
}

// matchLocalPieces reports whether the pieces have the secondary's bytes for all of b, which begins
// at seq, and whether they equal b. n is the number of pieces that are then used up.
func (t *tcpState) matchLocalPieces(seq frame.Num, b []byte) (n int, same bool) {
	for i := 0; len(b) > 0; i++ {
		if i == t.pieces.len() {
			return 0, false
		}
		pc := t.pieces.at(i)
		end := pc.end()
		if !end.AtMost(seq) {
			if pc.twin == nil || pc.seq.After(seq) {
				return 0, false
			}
			k := min(int(end-seq), len(b))
			if !bytes.Equal(b[:k], pc.twin.Buf[int(pc.pos)+int(seq-pc.seq):][:k]) {
				return 0, false
			}
			seq, b = seq.Add(uint32(k)), b[k:]
		}
		if end.AtMost(seq) {
			n = i + 1
		}
	}
	return n, true
}

// matchesHeld reports whether the held payload from seq on begins with b. Enough of it must be
// held.
func matchesHeld(t *tcpState, seq frame.Num, b []byte) bool {
	for i := range t.held.len() {
		have := (*t.held.at(i)).slicePayload(seq)
		if have == nil {
			continue
		}
		n := min(len(have), len(b))
		if !bytes.Equal(have[:n], b[:n]) {
			return false
		}
		if b = b[n:]; len(b) == 0 {
			return true
		}
		seq = seq.Add(uint32(n))
	}
	return false
}
