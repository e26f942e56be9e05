package compare

import "colod/internal/frame"

// This file has what the engine does when a checkpoint begins, ends or is aborted, and when the VM
// becomes unprotected. A held frame waits for the secondary's matching output, and a queued frame
// waits uncompared for the end of a checkpoint. A checkpoint covers a frame if it contains the
// state that produced the frame, so the frame may leave without comparison.

// BeginCheckpoint suspends the comparison: the primary's frames are queued from now on. Frames that
// are already held can still be released by the secondary's output from before the checkpoint.
func (e *Engine) BeginCheckpoint(now int64) {
	e.finishAllPostponed(now)
	e.reviewSuspects(now)
	e.holding, e.judge.begun = true, now
}

// EndCheckpoint begins a new epoch after a completed checkpoint. resume is the time at which the
// primary resumed, by the clock of Frame.KTime. The checkpoint covers all held frames and the
// queued frames from before resume, so these are released. The others are compared with the
// secondary, which is now a copy of the primary.
//
// If the clock was set back, new output could look old. So the covered part of the queue ends at
// the first frame that is not covered.
func (e *Engine) EndCheckpoint(now, resume int64) {
	e.finishAllPostponed(now)
	e.releaseAllHeld(now, WhyCovered)
	for f := e.queued.head; f != nil && f.KTime < resume; f = e.queued.head {
		e.queued.remove(f)
		e.releaseQueued(now, f, WhyCovered)
	}
	e.releaseDeferredAcks(now)
	if !e.unprotected { // the first checkpoint is part of the initial copy
		e.judge.measureCheckpoint(now)
	}
	e.lowerTimeout()
	e.epoch++
	e.coveredReroutes = e.reroutes
	e.resetEpochState()
	e.dropFlowNumbers()
	e.npieces = 0
	e.unprotected, e.holding, e.resumed, e.buffer = false, false, now, e.next
	if e.buffer {
		e.early = nil
		return // the queued frames wait for the next checkpoint
	}
	e.compareQueued(now)
	early := e.early
	e.early = nil
	for i := range early {
		e.Descriptor(now, &early[i])
	}
}

// SetBuffer sets whether the epochs from the next checkpoint on are buffered. In a buffered epoch
// nothing is compared, and output waits until a checkpoint covers it, as in Remus, Kemari and Cuju.
func (e *Engine) SetBuffer(on bool) { e.next = on }

// Buffered reports whether the current epoch is buffered.
func (e *Engine) Buffered() bool { return e.buffer && !e.unprotected }

// AbortCheckpoint resumes the comparison without a checkpoint, starting with the queued frames. All
// timeouts restart.
func (e *Engine) AbortCheckpoint(now int64) {
	e.finishAllPostponed(now)
	e.holding = false
	for f := e.held.head; f != nil; f = f.link.next {
		f.link.arrived = now
	}
	for _, l := range []*timerList{&e.owed, &e.swait} {
		for fl := l.head; fl != nil; fl = l.of(fl).next {
			l.of(fl).since, l.of(fl).place = now, now
		}
	}
	e.round++
	e.silentAt = 0
	e.judge.clearSuspects()
	e.early = nil
	if !e.buffer {
		e.compareQueued(now)
	}
}

// Solo releases all held frames, and all later ones until the next checkpoint. The ownership record
// must allow this host to run the VM unprotected.
func (e *Engine) Solo(now int64) {
	e.finishAllPostponed(now)
	e.releaseAllHeld(now, WhySolo)
	e.unprotected, e.holding, e.buffer = true, false, false
	e.releaseDeferredAcks(now)
	e.resetEpochState()
	e.early = nil
	for f := e.queued.pop(); f != nil; f = e.queued.pop() {
		e.releaseQueued(now, f, WhySolo)
	}
}

// dropFlowNumbers forgets the flow numbers of the ending epoch. Numbers after the last used one are
// kept: the secondary resumes first, so it may have defined flows of the new epoch already.
func (e *Engine) dropFlowNumbers() {
	n := copy(e.sids, e.sids[e.sidUsed:])
	clear(e.sids[n:])
	e.sids = e.sids[:n]
	e.sidOff += uint32(e.sidUsed)
	e.sidUsed = 0
}

// resetEpochState clears the timers, open reports and lists of the ending epoch.
func (e *Engine) resetEpochState() {
	e.owed.clear()
	e.swait.clear()
	e.round++
	e.silentAt = 0
	e.judge.clearSuspects()
	e.closeReports()
	clear(e.doubts)
	clear(e.syns)
	e.syns = e.syns[:0]
	for i, fl := range e.dirty {
		fl.dirty = false
		e.dirty[i] = nil
	}
	e.dirty = e.dirty[:0]
	for i, fl := range e.soft {
		fl.soft = false
		e.soft[i] = nil
	}
	e.soft = e.soft[:0]
}

// compareQueued passes the queued frames to the comparison.
func (e *Engine) compareQueued(now int64) {
	for f := e.queued.pop(); f != nil; f = e.queued.pop() {
		e.Primary(now, f)
	}
}

// releaseAllHeld releases every held frame, in order of arrival.
func (e *Engine) releaseAllHeld(now int64, why Why) {
	for f := e.held.head; f != nil; f = e.held.head {
		fl, w := f.link.fl, f.link.wait
		from, to := f.link.start, f.link.end
		e.unholdFrame(f)
		t := &fl.t
		switch w {
		case waitData:
			e.releaseSegment(now, fl, f, from, to, true, false, why)
		case waitAgain:
			e.releaseSegment(now, fl, f, f.P.Seq, f.P.SegEnd(), true, false, why)
		case waitSYN:
			t.synOK = true
			e.releaseSYN(now, fl, f, why)
		case waitRST:
			t.rst = nil
			e.releaseWholeSegment(now, fl, f, why)
		case waitCheckpoint:
			e.learnHeader(fl, f)
			fallthrough
		case waitEnvelope:
			e.releaseUnchecked(now, fl, f, why)
		default:
			e.rememberHousekeeping(fl, f)
			e.releaseFrame(now, f, why)
		}
		t.held.reset()
		t.again.reset()
		t.parked.reset()
		fl.d.held.reset()
		t.syn = nil
	}
}

// releaseQueued releases a queued frame that needs no comparison, and updates its flow.
func (e *Engine) releaseQueued(now int64, f *Frame, why Why) {
	f.link.wait = waitNone
	fl := e.lookupFlow(f.P.Key(true), true)
	e.noteEnvelope(f)
	p := &f.P
	if p.Kind != frame.KindTCP {
		fl.pSeen = true
		e.rememberHousekeeping(fl, f)
		e.releaseFrame(now, f, why)
		return
	}
	if p.Flags&frame.SYN != 0 && (!fl.t.issKnown || fl.t.iss != p.Seq || fl.t.answersOtherSYN(p.Flags, p.Ack)) {
		e.startConnection(fl, f)
		t := &fl.t
		t.known = true
		t.v, t.pmax, t.rel, t.base = p.Seq, p.Seq, p.Seq, p.Seq+1
		t.iss, t.issKnown, t.synOK = p.Seq, true, true
		t.synHasAck, t.synAck = p.Flags&frame.ACK != 0, p.Ack
		t.scaleOK, t.scale = true, uint8(max(p.WScale, 0))
	}
	if usesMultipath(f, f.link.envelope) {
		fl.t.multipath = true
	}
	e.learnHeader(fl, f)
	e.releaseUnchecked(now, fl, f, why)
}

// releaseDeferredAcks releases the acknowledgements that waited for the secondary. After a
// checkpoint, or without a secondary, the primary's acknowledgements are safe.
func (e *Engine) releaseDeferredAcks(int64) {
	for fl := e.owed.head; fl != nil; fl = e.owed.head {
		e.owed.stopTimer(fl)
		if t := &fl.t; t.isClientBehind() {
			e.synthesizeAck(fl, t.p.ack, t.p.win, e.getPrimarySACK(t))
		}
	}
}

// enterEpoch updates fl for a new epoch. The secondary is now a copy of the primary, so all of the
// primary's output so far counts as agreed.
func (fl *flow) enterEpoch(epoch uint32) {
	t := &fl.t
	fl.epoch, fl.sid, fl.next, fl.reported, fl.broken = epoch, 0, nil, 0, 0
	t.v, t.covered, t.coverOK = t.pmax, t.pmax, t.known
	t.pSYN, t.sSYN, t.announced = false, false, 0
	t.synOK = t.issKnown
	t.pieces.reset()
	t.ask = span{}
	t.sFIN, t.sFINSeq = t.pFIN, t.pFINSeq
	t.nRST, t.rstOpen = 0, false
	t.s, t.ackOwed = t.p, false
	t.logOK = false // the log counts again from what both copies have now
	if !isHousekeeping(fl.key.Kind) {
		fl.d.said.reset()
	}
	fl.d.next, fl.d.mask, fl.d.farMask, fl.d.replaced = 0, 0, 0, 0
}
