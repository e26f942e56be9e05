package compare

import "colod/internal/frame"

// This file keeps an older rule for streams with holes, for the replay of recordings. A hole is a
// range of a TCP stream that is missing although later bytes were sent. layoutHoles is a version of
// the saved engine state with which a recording begins (layout.go).
//
// In a recording before layoutHoles, a stream is agreed only in order, and only those SACK blocks
// are released that the secondary has reported too. An engine that is restored from such a
// recording is inOrder, and decides in the same way.

// limitSACK removes from f the SACK blocks whose data the secondary has not received.
func (e *Engine) limitSACK(t *tcpState, f *Frame) {
	if e.inOrder && f.P.SACKLen > 0 {
		f.P.DropSACK(f.Buf, func(l, r frame.Num) bool { return t.s.sack.coversRange(t.s.ack, l, r) })
	}
}

// getPrimarySACK returns the blocks for an acknowledgement that stands in for one of the primary.
func (e *Engine) getPrimarySACK(t *tcpState) *sackSet {
	if e.inOrder {
		return nil
	}
	return &t.p.sack
}
