package compare

import "colod/internal/frame"

// This file takes the descriptors of the secondary's output into the engine, on the primary's host.
// The data of a TCP descriptor becomes pieces, which are ranges of the stream with one digest each
// (flow.go). advance.go compares them with the primary's held data, from the agreed position on, up
// to which both copies' bytes match.

// Descriptor takes a descriptor of the secondary's output. The caller may reuse d afterwards.
func (e *Engine) Descriptor(now int64, d *Descriptor) {
	if e.unprotected && !e.holding {
		if int32(d.Epoch-e.epoch) > 0 {
			e.queueEarlyDescriptor(d)
		}
		return
	}
	switch {
	case d.Epoch == e.epoch && !e.unprotected && !e.buffer:
	case d.Epoch == e.epoch+1 && e.holding:
		e.queueEarlyDescriptor(d)
		return
	default:
		e.stats.Stale++
		return
	}
	if d.Kind == DescribeFault {
		r := d.Reason
		if r <= reasonInvalid || r >= reasonEnd {
			r = ReasonProtocol
		}
		e.reportDivergence(now, nil, Divergence{Reason: r, Detail: DetailSecondaryFault})
		return
	}
	if why := d.findDefect(); why != "" {
		e.reportDivergence(now, nil, Divergence{Reason: ReasonProtocol, Seq: d.Seq, Len: d.Len, Detail: why})
		return
	}
	if d.Envelope == 0 && (d.Kind == DescribeTCP || d.Kind == DescribeDatagram) {
		e.peerOmitsEnvelopes = true
	}
	fl := e.resolveFlow(d)
	if fl == nil {
		return
	}
	fl.touched = true
	if d.Kind != DescribeTCP {
		e.finishPostponed(now, fl)
	}
	if d.KTime != 0 {
		fl.sTime = d.KTime
	}
	switch {
	case fl.key.Kind != frame.KindTCP && d.Kind == DescribeDatagram:
		e.handleSecondaryDatagram(now, fl, d)
	case fl.key.Kind != frame.KindTCP || d.Kind == DescribeDatagram:
		e.reportDivergence(now, fl, Divergence{Reason: ReasonProtocol, Detail: "descriptor of another kind than its flow"})
	case d.Kind == DescribeTCP:
		e.handleSecondaryTCP(now, fl, d)
	case d.Kind == DescribeReply:
		e.handleReply(now, fl, d)
	case d.Kind == DescribeGone:
		e.handleGone(now, fl, d)
	}
	if !fl.dead {
		e.updateSecondaryTimer(now, fl)
	}
}

// queueEarlyDescriptor keeps a copy of a descriptor of the next epoch until the checkpoint ends.
func (e *Engine) queueEarlyDescriptor(d *Descriptor) {
	if len(e.early) >= e.cfg.MaxPieces {
		e.stats.EarlyDropped++
		return
	}
	c := *d
	c.Digests = append([][DigestLen]byte(nil), d.Digests...)
	e.early = append(e.early, c)
}

// findDefect returns what makes d invalid in itself, or "" if it is valid.
func (d *Descriptor) findDefect() string {
	if d.Kind <= descriptorInvalid || d.Kind >= descriptorEnd {
		return "descriptor of unknown kind"
	}
	if d.Len > maxSegment {
		return "described range too long"
	}
	if d.NSACK > 4 {
		return "too many SACK blocks"
	}
	want := 0
	switch d.Kind {
	case DescribeTCP:
		if d.Len > 0 {
			if d.Piece == 0 {
				return "described range without a piece length"
			}
			want = int((d.Len + d.Piece - 1) / d.Piece)
		}
	case DescribeDatagram, DescribeReply:
		want = 1
	}
	if d.Twin != nil && d.Kind == DescribeTCP && d.Len > 0 && d.TwinAt >= 0 && d.TwinAt+int(d.Len) <= len(d.Twin.Buf) {
		want = 0
	}
	if len(d.Digests) != want {
		return "wrong number of digests"
	}
	return ""
}

// handleSecondaryTCP handles the descriptor of a segment.
func (e *Engine) handleSecondaryTCP(now int64, fl *flow, d *Descriptor) {
	t := &fl.t
	if d.Flags&(frame.SYN|frame.FIN|frame.RST) != 0 {
		e.finishPostponed(now, fl)
	}
	if d.Flags&frame.SYN != 0 {
		e.handleSecondarySYN(now, fl, d)
		e.resumeParked(now, fl)
		return
	}
	if t.known && d.Flags&frame.RST == 0 {
		if off := d.Seq.Diff(t.v); off > maxOffset || off < -maxOffset {
			e.reportDivergence(now, fl, Divergence{Reason: ReasonProtocol, Seq: d.Seq, Len: d.Len,
				Detail: "descriptor far from the agreed position"})
			return
		}
	}
	if d.Flags&frame.RST != 0 {
		if t.nRST == len(t.sRST) {
			copy(t.sRST[:], t.sRST[1:])
			t.nRST--
		}
		t.sRST[t.nRST] = rstMark{d.Seq, d.Ack, d.Envelope}
		t.nRST++
		t.rstOpen = true
		e.tryReleaseRST(now, fl)
		return
	}
	t.s.envelopes.record(d.Envelope, d.Pure)
	repeated := false
	if d.Flags&frame.ACK != 0 {
		repeated = d.Pure && t.s.ok && d.Ack == t.s.ack && d.Window == t.s.win
		for _, b := range d.SACK[:d.NSACK] {
			t.s.sack.add(b[0], b[1])
		}
		before := t.s.ack
		t.s.recordAck(d.Ack, d.Window, t.scale, false)
		if !e.lenient {
			t.forgetPassedLog()
		}
		if fl.owed.in && t.s.ack.After(before) {
			e.owed.stopTimer(fl) // the secondary makes progress, so restart the timer
			e.owed.startTimer(fl, now)
		}
	}
	if d.Flags&frame.FIN != 0 && !t.sFIN {
		t.sFIN, t.sFINSeq, t.sFINEnvelope = true, d.Seq.Add(d.Len), d.Envelope
	}
	if d.Len > 0 {
		e.addPieces(now, fl, d)
	}
	if t.parked.len() > 0 {
		e.resumeParked(now, fl)
	}
	if (d.Len > 0 || fl.late) && t.held.len() > 0 && d.Flags&frame.FIN == 0 && !repeated {
		e.postponeFlow(now, fl)
		return
	}
	e.finishPostponed(now, fl)
	if (d.Len > 0 || d.Flags&frame.FIN != 0) && !t.isOnlySecondaryAhead() {
		e.advanceStream(now, fl)
	}
	e.serveAcksAndRetransmits(now, fl, repeated)
}

// isOnlySecondaryAhead reports whether advanceStream has nothing to do, because the primary has
// no output waiting and no piece is out of date.
func (t *tcpState) isOnlySecondaryAhead() bool {
	return t.held.len() == 0 && t.rst == nil && t.pieces.len() > 0 && t.pieces.at(0).end().After(t.v)
}

// serveAcksAndRetransmits does what a segment of the secondary allows besides releasing data. It
// releases the common acknowledgement, and requests digests for held retransmissions.
func (e *Engine) serveAcksAndRetransmits(now int64, fl *flow, repeated bool) {
	if fl.t.p.ok {
		e.releaseCommonAck(now, fl, repeated)
	}
	if fl.t.again.len() > 0 {
		e.requestRetransmitDigests(fl)
	}
}

// addPieces adds the ranges that d describes to the flow's pieces.
func (e *Engine) addPieces(now int64, fl *flow, d *Descriptor) {
	t := &fl.t
	if e.npieces+len(d.Digests) > e.cfg.MaxPieces {
		e.reportOverflow(now, "described ranges")
		if e.npieces+len(d.Digests) > 2*e.cfg.MaxPieces {
			return
		}
	}
	if d.Twin != nil {
		if pc := e.addPiece(t, d, span{d.Seq, d.Len}); pc != nil {
			pc.pos, pc.twin = uint64(d.TwinAt), d.Twin
		}
		return
	}
	base := uint64(d.Hi)<<32 | uint64(d.Seq)
	for i := range d.Digests {
		at := uint32(i) * d.Piece
		if pc := e.addPiece(t, d, span{d.Seq.Add(at), min(d.Piece, d.Len-at)}); pc != nil {
			pc.pos, pc.digest = (base+uint64(at))&posMask, d.Digests[i]
		}
	}
}

// addPiece inserts a piece for the range s of d, in order of sequence numbers, and returns it for
// the caller to complete. It returns nil if all of the range is agreed already.
func (e *Engine) addPiece(t *tcpState, d *Descriptor, s span) *piece {
	if t.known && s.seq.Add(s.n).AtMost(t.v) {
		return nil
	}
	e.npieces++
	j := t.pieces.len()
	for j > 0 && t.pieces.at(j-1).seq.After(s.seq) {
		j--
	}
	if j == t.pieces.len() {
		t.pieces.push(piece{})
	} else {
		t.pieces.insert(j, piece{})
	}
	pc := t.pieces.at(j)
	pc.span, pc.flow, pc.envelope = s, d.Flow, d.Envelope
	return pc
}

// handleSecondarySYN handles the descriptor of a SYN or SYN+ACK.
func (e *Engine) handleSecondarySYN(now int64, fl *flow, d *Descriptor) {
	t := &fl.t
	t.s.envelopes.record(d.Envelope, false)
	if !t.pSYN && fl.pSeen {
		return // a retransmission of a SYN from before the checkpoint
	}
	if d.Flags&frame.ACK != 0 {
		if !t.pSYN {
			t.synHasAck, t.synAck = true, d.Ack
		}
		t.s.recordAck(d.Ack, d.Window, uint8(min(max(d.WScale, 0), 14)), true)
	}
	if !t.sSYN {
		t.sSYN, t.sSYNEnvelope = true, d.Envelope
		t.sOpt = synOptions{mss: d.MSS, wscale: d.WScale, sackPerm: d.SACKPerm, hasTS: d.HasTS}
	}
	if t.syn != nil {
		e.tryReleaseSYN(now, fl)
	}
}
