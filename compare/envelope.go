package compare

import "colod/internal/frame"

// This file compares the headers of frames. A frame's envelope is a hash of the header fields that
// must be equal in both copies (frame.Envelope). Its route is the part for the headers below TCP,
// and it is unusual if the segment has rare TCP flags or options. A frame's twin is the same output
// from the secondary.

// A frame is released by agreement only if the secondary has used the same envelope for it:
//
//   - Data, a SYN, a reset and a datagram need the envelope of their twin. So both copies may
//     change the envelope, for example after ARP has told them a new next hop.
//   - An acknowledgement has no twin, because the copies merge acknowledgements differently. It
//     needs the route of the secondary's newest segment, and is deferred until then.
//   - A retransmission, a probe and an unusual segment without data are parked until their envelope
//     is among the secondary's recent envelopes. See reroute.go for an exception.

// recentEnvelopes holds the envelopes that one copy has last used in a connection, resets aside.
type recentEnvelopes struct {
	route   frame.Envelope // the route of its newest segment
	data    frame.Envelope // of its newest segment with payload, SYN or FIN
	unusual frame.Envelope // of its newest segment with unusual flags or options
}

// record notes the envelope of a segment. isPure is set if it has no payload, SYN or FIN.
func (r *recentEnvelopes) record(env frame.Envelope, isPure bool) {
	r.route = env.Route()
	if !isPure {
		r.data = env
	}
	if env.IsUnusual() {
		r.unusual = env
	}
}

// noteEnvelope computes the envelope of f, a frame of the primary.
func (e *Engine) noteEnvelope(f *Frame) {
	if !e.lenient {
		f.link.envelope = f.P.ComputeEnvelope(f.Buf, 0)
	}
}

// envelopesAgree reports whether the primary's and the secondary's envelope allow a release.
func (e *Engine) envelopesAgree(primary, secondary frame.Envelope) bool {
	return primary == secondary || e.peerOmitsEnvelopes
}

// isRecentEnvelope reports whether env is among the secondary's recent envelopes.
func (e *Engine) isRecentEnvelope(t *tcpState, env frame.Envelope) bool {
	s := &t.s.envelopes
	return e.envelopesAgree(env, s.data) || env == s.route || env == s.unusual
}

// piecesHaveEnvelope reports whether env agrees with all pieces that begin before end.
func (e *Engine) piecesHaveEnvelope(t *tcpState, env frame.Envelope, end frame.Num) bool {
	for i := 0; i < t.pieces.len() && t.pieces.at(i).seq.Before(end); i++ {
		if !e.envelopesAgree(env, t.pieces.at(i).envelope) {
			return false
		}
	}
	return true
}

// checkHeldEnvelopes reports whether the held frames from the agreed position up to end have the
// envelope of pc. If not, it reports a divergence.
func (e *Engine) checkHeldEnvelopes(now int64, fl *flow, pc *piece, end frame.Num) bool {
	t := &fl.t
	for i := 0; i < t.held.len() && (*t.held.at(i)).link.start.Before(end); i++ {
		if f := *t.held.at(i); f.link.end.After(t.v) && !e.envelopesAgree(f.link.envelope, pc.envelope) {
			e.reportEnvelope(now, fl, f.link.start.Max(t.v), f.link.envelope, pc.envelope)
			return false
		}
	}
	return true
}

// reportEnvelope reports that the copies have sent the output at seq with different envelopes.
func (e *Engine) reportEnvelope(now int64, fl *flow, seq frame.Num, primary, secondary frame.Envelope) {
	fields := "next hop, source MAC address, VLAN tag, or a field or option of IP"
	if primary.Route() == secondary.Route() {
		fields = "a flag or option of TCP"
	}
	e.reportDivergence(now, fl, Divergence{Reason: ReasonOptions, Seq: seq, Detail: DetailEnvelope + fields})
}

// parkSegment holds f until the secondary uses its envelope.
func (e *Engine) parkSegment(now int64, fl *flow, f *Frame) {
	if e.holdFrame(now, fl, f, waitEnvelope) {
		fl.t.parked.push(f)
	}
}

// resumeParked handles the parked segments again, up to the first one that must still wait.
func (e *Engine) resumeParked(now int64, fl *flow) {
	for t := &fl.t; t.parked.len() > 0; {
		f := *t.parked.at(0)
		if t.multipath || !e.isRecentEnvelope(t, f.link.envelope) {
			return
		}
		t.parked.dropFirst(1)
		e.unholdFrame(f)
		switch p := &f.P; {
		case p.Flags&frame.SYN != 0:
			e.releaseRepeatedSYN(now, fl, f)
		case p.SegEnd() == p.Seq:
			e.handlePrimaryAck(now, fl, f)
		default:
			e.handleRetransmission(now, fl, f)
		}
	}
}
