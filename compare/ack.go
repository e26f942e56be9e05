package compare

import "colod/internal/frame"

// This file decides which TCP acknowledgement and window the engine releases to a client. In a
// connection's tcpState (flow.go), p is what the primary has acknowledged, s is what the secondary
// has acknowledged, and rel is what was released. A segment's envelope is a hash of its header
// fields, and its route is the part for the headers below TCP (envelope.go). A watermark reports to
// the secondary's host how far a flow was released.

// recordAck records the acknowledgement and window of one segment, and whether they are new. The
// window of a SYN is not scaled (RFC 7323 section 2.2).
func (a *ackState) recordAck(ack frame.Num, win uint16, scale uint8, syn bool) {
	edge := ack.Add(uint32(win) << scale)
	if syn {
		edge, win = ack.Add(uint32(win)), win>>scale
	}
	if a.ok && ack.Before(a.ack) {
		a.same = true
		return // a newer acknowledgement has overtaken it
	}
	a.same = a.ok && ack == a.ack && win == a.win
	a.ok, a.ack, a.win, a.edge = true, ack, win, edge
	if a.sack.n > 0 {
		a.sack.dropAcknowledged(ack)
	}
}

// computeCommonAck returns the acknowledgement and the unscaled window that are safe to release,
// because both copies could honour them. These are the lower acknowledgement and the lower right
// edge of the window. For the secondary, data in its host's input log counts as acknowledged,
// because the log repeats it until the secondary has it.
//
// If the scale is unknown, the smaller unscaled window is used. It counts from the lower
// acknowledgement, so its edge exceeds neither copy's edge.
func (t *tcpState) computeCommonAck() (frame.Num, uint16) {
	if !t.scaleOK {
		return t.p.ack.Min(t.s.ack), min(t.p.win, t.s.win)
	}
	ack := t.s.ack
	if t.logOK && t.log.After(ack) {
		ack = t.log
	}
	ack = t.p.ack.Min(ack)
	if ack == t.p.ack && t.p.edge.AtMost(t.s.edge) {
		return ack, t.p.win
	}
	room := t.p.edge.Min(t.s.edge).Diff(ack)
	if room < 0 {
		return ack, 0
	}
	return ack, uint16(min(uint32(room)>>t.scale, 0xffff))
}

// noteReleasedAck records an acknowledgement and window that are released to the client. Progress
// causes a watermark, because the secondary host keeps the client's data until then.
func (e *Engine) noteReleasedAck(fl *flow, ack frame.Num, win uint16) {
	t := &fl.t
	t.ackOwed = false
	if t.relOK && ack.Before(t.relAck) {
		return
	}
	if !t.relOK || ack != t.relAck {
		e.scheduleWatermark(fl)
	}
	t.relOK, t.relAck, t.relWin = true, ack, uint32(win)
	t.resets.Acked(ack)
}

// isClientBehind reports whether the client may stall because it has not received the primary's
// newest state. Either the acknowledgement is withheld, or the released window is too small to use
// while the primary's is open.
func (t *tcpState) isClientBehind() bool {
	if !t.p.ok {
		return false
	}
	small := t.relWin == 0 || t.scaleOK && t.relWin<<t.scale < smallWindow
	return !t.relOK || t.ackOwed || t.p.ack.After(t.relAck) || small && uint32(t.p.win) > 2*t.relWin
}

// handlePrimaryAck handles a segment of the primary without data, SYN, FIN or RST. It releases,
// parks or frees f.
func (e *Engine) handlePrimaryAck(now int64, fl *flow, f *Frame) {
	t, p := &fl.t, &f.P
	if env := f.link.envelope; !e.isRecentEnvelope(t, env) && (env.IsUnusual() || t.s.ok && t.isProbe(p)) {
		e.parkSegment(now, fl, f)
		return
	}
	if p.Flags&frame.ACK == 0 {
		e.releaseFrame(now, f, WhyAgreed) // it has no number to lower
		return
	}
	if !t.s.ok {
		e.deferAck(now, fl, f)
		return
	}
	if !e.envelopesAgree(f.link.envelope.Route(), t.s.envelopes.route) {
		t.ackOwed = true
		e.deferAck(now, fl, f)
		return
	}
	ack, win := t.computeCommonAck()
	isNeeded := t.ackOwed || f.link.envelope.IsUnusual()
	progress := !t.relOK || isNeeded || ack.After(t.relAck) || ack == t.relAck && t.relWin == 0 && win > 0
	switch {
	case p.Ack.After(ack) && !progress:
		e.deferAck(now, fl, f)
		return
	case p.Ack.After(ack):
		e.releasePureAck(now, fl, f, ack, win, WhyAck)
	case !progress && !t.p.same && p.SACKLen == 0 && ack == t.relAck && uint32(win) == t.relWin:
		// This is a window update that the secondary has not matched yet. With the lower window it
		// would be a duplicate acknowledgement, which clients count as a sign of loss.
		t.winOwed = true
		e.stats.Merged++
		e.freeFrame(f)
	default:
		// Both copies have acknowledged this much. A duplicate is released too.
		if p.Ack.Before(ack) {
			ack, win = p.Ack, min(win, p.Window)
		}
		why := WhyAgreed
		if win != p.Window {
			why, t.winOwed = WhyAck, true
		}
		e.releasePureAck(now, fl, f, ack, win, why)
	}
	e.updateAckTimer(now, fl)
}

// deferAck frees f, whose acknowledgement must wait for the secondary's, and starts the timer. The
// flow's state has all that is needed to make the acknowledgement later.
func (e *Engine) deferAck(now int64, fl *flow, f *Frame) {
	fl.t.tmpl.Learn(f.Buf, &f.P)
	e.stats.Merged++
	e.owed.startTimer(fl, now)
	e.freeFrame(f)
}

// Logged records that the client's bytes [seq, end) are in the secondary host's input log, which
// repeats them until the secondary has them. They may then be acknowledged to the client as soon as
// the primary acknowledges them. Calls must come in the order in which the bytes were mirrored.
func (e *Engine) Logged(now int64, key frame.FlowKey, seq, end frame.Num) {
	if e.unprotected || e.buffer {
		// Nothing is compared. The next checkpoint gives the secondary all that the primary has.
		return
	}
	fl := e.lookupFlow(key, false)
	if fl == nil || !fl.t.s.ok {
		return
	}
	e.finishPostponed(now, fl)
	t := &fl.t
	from := t.s.ack
	if t.logOK && t.log.After(from) {
		from = t.log
	}
	if seq.After(from) || !end.After(from) {
		// The range does not extend the logged data. The client may have sent it out of order, or
		// the log lacks the bytes before it.
		return
	}
	if !e.inOrder && t.s.sack.coversRange(t.s.ack, end, end+1) {
		// The range fills a hole, and its acknowledgement waits for the secondary's own. An
		// acknowledgement that ended at the SACK block would tell the sender that the VM has
		// dropped the block (RFC 2018 section 8). The log cannot vouch for the block: the secondary
		// would refuse its repetition, whose timestamp is older than that of this range (RFC 7323
		// section 5).
		return
	}
	t.log, t.logOK = end, true
	e.releaseCommonAck(now, fl, false)
	e.updateSecondaryTimer(now, fl)
}

// isSecondaryBehind reports whether the primary has acknowledged more than the secondary.
func (t *tcpState) isSecondaryBehind() bool { return t.p.ok && t.s.ok && t.p.ack.After(t.s.ack) }

// updateAckTimer runs the flow's timer in Engine.owed exactly while the client or the secondary is
// behind the primary.
func (e *Engine) updateAckTimer(now int64, fl *flow) {
	if !fl.t.isClientBehind() && !fl.t.isSecondaryBehind() {
		if fl.owed.in {
			e.owed.stopTimer(fl)
		}
		return
	}
	e.owed.startTimer(fl, now)
}

// releaseCommonAck releases an acknowledgement if the secondary's progress allows a higher one, or
// a much larger window. repeated is set if the secondary has sent a duplicate acknowledgement.
func (e *Engine) releaseCommonAck(now int64, fl *flow, repeated bool) {
	t := &fl.t
	if !t.p.ok || !t.s.ok {
		return
	}
	ack, win := t.computeCommonAck()
	switch {
	case t.parked.len() > 0, !e.envelopesAgree(t.p.envelopes.route, t.s.envelopes.route):
		// The secondary has not used the primary's envelope yet.
	case !t.relOK, t.ackOwed, ack.After(t.relAck),
		ack == t.relAck && uint32(win) > t.relWin && (uint32(win) >= 2*t.relWin || t.winOwed && win == t.p.win):
		t.winOwed = t.winOwed && win != t.p.win
		if t.tmpl.Known() && (t.relOK || fl.owed.in) {
			e.synthesizeAck(fl, ack, win, e.getPrimarySACK(t))
			if !t.isSecondaryBehind() {
				e.owed.stopTimer(fl)
			}
		}
	case repeated && ack == t.relAck && t.s.ack == ack && t.p.ack.After(t.s.ack):
		// The secondary and its host's log lack data that the primary has. A duplicate
		// acknowledgement makes the client retransmit it.
		var common sackSet
		for _, b := range t.s.sack.b[:t.s.sack.n] {
			if t.p.sack.coversRange(t.p.ack, b[0], b[1]) {
				common.add(b[0], b[1])
			}
		}
		e.synthesizeAck(fl, ack, win, &common)
	}
	e.updateAckTimer(now, fl)
}
