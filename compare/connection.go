package compare

import "colod/internal/frame"

// This file handles the start of a TCP connection in the engine. Each copy chooses its own initial
// sequence number, so the engine announces the primary's number to the describer. The primary's SYN
// is held until the describer has that announcement and the secondary has sent a matching SYN. The
// "number" of a flow is the one by which descriptors refer to it (numbers.go).

// handlePrimarySYN handles a SYN or SYN+ACK of the primary.
func (e *Engine) handlePrimarySYN(now int64, fl *flow, f *Frame) {
	p := &f.P
	if t := &fl.t; t.issKnown && t.iss == p.Seq && !t.answersOtherSYN(p.Flags, p.Ack) {
		e.learnHeader(fl, f)
		switch {
		case e.unprotected:
			e.releaseUnchecked(now, fl, f, WhySolo)
		case t.synOK && e.isRecentEnvelope(t, f.link.envelope):
			e.releaseRepeatedSYN(now, fl, f)
		case t.synOK:
			e.parkSegment(now, fl, f)
		default:
			e.stats.Repeated++
			e.freeFrame(f)
		}
		return
	}
	e.startConnection(fl, f)
	t := &fl.t
	t.scaleOK, t.scale = true, uint8(max(p.WScale, 0))
	e.learnHeader(fl, f)
	t.known = true
	t.v, t.pmax, t.rel, t.base = p.Seq, p.Seq+1, p.Seq, p.Seq+1
	t.iss, t.issKnown, t.pSYN = p.Seq, true, true
	t.pOpt = synOptions{mss: p.MSS, wscale: p.WScale, sackPerm: p.SACKPerm, hasTS: p.HasTS}
	if p.Flags&frame.ACK != 0 {
		t.synHasAck, t.synAck = true, p.Ack
	}
	if e.unprotected {
		t.synOK = true
		e.releaseUnchecked(now, fl, f, WhySolo)
		t.v = t.pmax
		return
	}
	if !e.holdFrame(now, fl, f, waitSYN) {
		t.issKnown = false // treat the SYN as never sent
		return
	}
	t.syn = f
	e.announceSYN(fl, f)
	if !e.tryReleaseSYN(now, fl) {
		e.syns = append(e.syns, fl)
	}
	e.updateSecondaryTimer(now, fl)
}

// releaseRepeatedSYN releases the retransmission of a SYN that was released before.
func (e *Engine) releaseRepeatedSYN(now int64, fl *flow, f *Frame) {
	e.announceSYN(fl, f)
	why := WhyCovered
	if fl.t.sSYN {
		why = WhyAgreed
	}
	e.releaseSYN(now, fl, f, why)
}

// answersOtherSYN reports whether a SYN with these flags and this acknowledgement responds to a
// different client SYN than the one that opened the connection.
func (t *tcpState) answersOtherSYN(flags uint8, ack frame.Num) bool {
	return t.synHasAck && flags&frame.ACK != 0 && t.synAck != ack
}

// announceSYN sends the describer the initial numbers of a SYN, once per epoch.
func (e *Engine) announceSYN(fl *flow, f *Frame) {
	if fl.t.announced != 0 {
		return
	}
	p := &f.P
	fl.t.announced = e.sendMessage(Message{Kind: MessageAnnounce, Announce: Announce{Key: fl.key, Seq: p.Seq, Ack: p.Ack,
		HasAck: p.Flags&frame.ACK != 0, HasTS: p.HasTS, TSVal: p.TSVal}})
}

// startConnection prepares fl for the connection that the SYN f opens. Held frames of the previous
// connection are dropped, because the primary itself has abandoned it.
func (e *Engine) startConnection(fl *flow, f *Frame) {
	p := &f.P
	fits := func(t *tcpState) bool {
		return t.sSYN && (t.synHasAck == (p.Flags&frame.ACK != 0)) && (!t.synHasAck || t.synAck == p.Ack)
	}
	if !fl.pSeen && fits(&fl.t) {
		return // the secondary has opened this connection first
	}
	e.dropHeld(fl)
	next := fl.next
	fl.next = nil
	e.clearFlow(fl)
	if next != nil && fits(&next.t) {
		fl.sid, fl.t = next.sid, next.t
		if fl.sid != 0 {
			e.sids[fl.sid-e.sidOff].fl = fl
		}
	} else if next != nil {
		e.retireNumber(next)
	}
}

// clearFlow resets the TCP state of fl, stops its timers and retires its number.
func (e *Engine) clearFlow(fl *flow) {
	e.owed.stopTimer(fl)
	e.swait.stopTimer(fl)
	e.retireNumber(fl)
	t := &fl.t
	held, again, pieces := t.held, t.again, t.pieces
	held.reset()
	again.reset()
	pieces.reset()
	fl.t = tcpState{held: held, again: again, pieces: pieces}
	fl.pSeen, fl.reported = false, 0
}

// retireNumber marks the describer's number of fl as stale, and drops the flow's pieces.
func (e *Engine) retireNumber(fl *flow) {
	if fl.sid != 0 {
		if i := fl.sid - e.sidOff; i < uint32(len(e.sids)) {
			e.sids[i].fl, e.sids[i].stale = nil, true
		}
		fl.sid = 0
	}
	e.dropPieces(fl)
}

// dropPieces forgets the secondary's pieces of fl.
func (e *Engine) dropPieces(fl *flow) {
	if fl.epoch == e.epoch {
		e.npieces -= fl.t.pieces.len()
	}
	fl.t.pieces.reset()
}

// dropHeld frees all held frames of fl without releasing them.
func (e *Engine) dropHeld(fl *flow) {
	t := &fl.t
	for _, q := range [...]*queue[*Frame]{&t.held, &t.again, &t.parked, &fl.d.held} {
		for q.len() > 0 {
			f := *q.at(0)
			q.dropFirst(1)
			e.unholdFrame(f)
			e.freeFrame(f)
		}
	}
	for _, f := range [2]*Frame{t.syn, t.rst} {
		if f != nil {
			e.unholdFrame(f)
			e.freeFrame(f)
		}
	}
	t.syn, t.rst = nil, nil
}

// tryReleaseSYN releases the held SYN if the secondary has opened the same connection, and the
// describer has received the announcement. It reports whether no SYN is held afterwards.
func (e *Engine) tryReleaseSYN(now int64, fl *flow) bool {
	t := &fl.t
	if t.syn == nil {
		return true
	}
	if !t.sSYN {
		return false
	}
	if t.pOpt != t.sOpt {
		e.reportDivergence(now, fl, Divergence{Reason: ReasonOptions, Seq: t.iss, Detail: formatOptions(t.pOpt, t.sOpt)})
		return false
	}
	if env := t.syn.link.envelope; !e.envelopesAgree(env, t.sSYNEnvelope) {
		e.reportEnvelope(now, fl, t.iss, env, t.sSYNEnvelope)
		return false
	}
	if t.announced > e.received {
		return false
	}
	f := t.syn
	t.syn, t.synOK = nil, true
	e.unholdFrame(f)
	e.releaseSYN(now, fl, f, WhyAgreed)
	e.advanceStream(now, fl) // both copies may have sent data after the SYN
	return true
}

// releaseSYN releases f without any payload that it carries. To the client that looks like a
// refused fast open (RFC 7413 section 4.2), and the VM retransmits the payload as ordinary data.
func (e *Engine) releaseSYN(now int64, fl *flow, f *Frame, why Why) {
	t, p := &fl.t, &f.P
	e.removeMultipathOffer(f, why)
	h := frame.Header{Seq: p.Seq, Ack: p.Ack, Window: p.Window, TSVal: p.TSVal}
	h.TSVal = e.clampTimestamp(fl, p)
	p.SetHeader(f.Buf, h)
	t.v = t.v.Max(t.iss + 1)
	t.rel = t.rel.Max(t.iss + 1)
	if p.Flags&frame.ACK != 0 {
		e.noteReleasedAck(fl, p.Ack, p.Window)
	}
	if p.Len() == 0 && p.Flags&frame.FIN == 0 {
		e.releaseFrame(now, f, why)
		e.out.Releases[len(e.out.Releases)-1].Flow = fl.sid
		return
	}
	r := e.newRelease(why)
	r.Flow = fl.sid
	r.HeadLen = p.Cut(r.Head[:], f.Buf, 0, 0)
	r.Head[p.L4+13] &^= frame.FIN | frame.PSH
	r.F, r.Last, r.Held = f, true, now-f.link.arrived
	f.link = heldLink{}
	e.countRelease(r)
}
