package compare

import "colod/internal/frame"

// Multipath TCP (RFC 8684) has a second sequence space in its options, with keys, mappings and
// acknowledgements that each copy chooses by itself. The engine cannot follow that state. So it
// removes the option from every SYN, and both ends then use plain TCP (RFC 8684 section 3.7).
//
// A connection that was opened while no engine saw the VM's output may have the option anyway. All
// of its output waits for checkpoints, and neither host makes an acknowledgement for it: one
// without the option could make the client fall back to plain TCP in the middle of the stream.

// removeMultipathOffer removes the option from f if that is a SYN.
func (e *Engine) removeMultipathOffer(f *Frame, why Why) {
	if f.P.Flags&frame.SYN != 0 && (why == WhyAgreed || !e.lenient) {
		f.P.DropOption(f.Buf, frame.OptionMPTCP)
	}
}

// usesMultipath reports whether f, a segment with the envelope env, shows that its connection uses
// Multipath TCP.
func usesMultipath(f *Frame, env frame.Envelope) bool {
	return env.IsUnusual() && f.P.Flags&frame.SYN == 0 && f.P.HasOption(f.Buf, frame.OptionMPTCP)
}

// holdForCheckpoint holds a segment of a Multipath TCP connection, and asks for a checkpoint. The
// flow's state learns of the segment only when it is released.
func (e *Engine) holdForCheckpoint(now int64, fl *flow, f *Frame) {
	fl.pSeen = true
	if e.holdFrame(now, fl, f, waitCheckpoint) {
		fl.t.parked.push(f)
		e.reportMultipath(now, fl, f)
	}
}

func (e *Engine) reportMultipath(now int64, fl *flow, f *Frame) {
	e.reportDivergence(now, fl, Divergence{Reason: ReasonOptions, Seq: f.P.Seq, Len: uint32(f.P.Len()), Detail: detailMultipath})
}
