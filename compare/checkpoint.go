package compare

import "colod/internal/frame"

// BeginCheckpoint suspends comparison: frames of the primary are queued from here on. What was held before may
// still be released by what the secondary said before.
func (e *Engine) BeginCheckpoint(now int64) {
	e.finishAllPostponed(now)
	e.reviewSuspects(now)
	e.holding, e.judge.begun = true, now
}

// EndCheckpoint takes the completed checkpoint into account. resume is the kernel's time at which the primary's
// guest went on: queued frames received before it, and all that was held before BeginCheckpoint, are
// covered and released; the rest is compared, in a new epoch, against a secondary that is now a copy.
//
// A clock that was set back in between must not make new output look old, so the first queued frame that is
// not covered ends the covered part.
func (e *Engine) EndCheckpoint(now, resume int64) {
	e.finishAllPostponed(now)
	e.releaseAllHeld(now, WhyCovered)
	for f := e.queued.head; f != nil && f.KTime < resume; f = e.queued.head {
		e.queued.remove(f)
		e.releaseQueued(now, f, WhyCovered)
	}
	e.releaseDeferredAcks(now)
	if !e.solo { // the first one belongs to the copy of the guest
		e.judge.measureCheckpoint(now)
	}
	e.lowerTimeout()
	e.epoch++
	e.resetEpochState()
	e.dropFlowNumbers()
	e.npieces = 0
	e.solo, e.holding, e.resumed, e.buffer = false, false, now, e.next
	if e.buffer {
		e.early = nil
		return // what is queued waits for the next one
	}
	e.compareQueued(now)
	early := e.early
	e.early = nil
	for i := range early {
		e.Descriptor(now, &early[i])
	}
}

// SetBuffer says what the epochs are like that begin with the next checkpoints. In a buffered one nothing is compared:
// output waits until a checkpoint covers it (Remus, Kemari and Cuju work so).
func (e *Engine) SetBuffer(on bool) { e.next = on }

// Buffered reports whether the present epoch is a buffered one.
func (e *Engine) Buffered() bool { return e.buffer && !e.solo }

// AbortCheckpoint ends the suspension without a checkpoint: comparison goes on with what was queued.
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

// Solo releases all that is held, and all that comes, by the authority of the arbiter's record.
func (e *Engine) Solo(now int64) {
	e.finishAllPostponed(now)
	e.releaseAllHeld(now, WhySolo)
	e.solo, e.holding, e.buffer = true, false, false
	e.releaseDeferredAcks(now)
	e.resetEpochState()
	e.early = nil
	for f := e.queued.pop(); f != nil; f = e.queued.pop() {
		e.releaseQueued(now, f, WhySolo)
	}
}

// dropFlowNumbers forgets the flow numbers of the epoch that ends. Those after the last that was used stay: the
// secondary's guest goes on first, so flows of the new epoch may be defined already.
func (e *Engine) dropFlowNumbers() {
	n := copy(e.sids, e.sids[e.sidUsed:])
	clear(e.sids[n:])
	e.sids = e.sids[:n]
	e.sidOff += uint32(e.sidUsed)
	e.sidUsed = 0
}

// resetEpochState forgets what belongs to the epoch that ends: timers, reports of divergences.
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
		default:
			e.rememberHousekeeping(fl, f)
			e.releaseFrame(now, f, why)
		}
		t.held.reset()
		t.again.reset()
		fl.d.held.reset()
		t.syn = nil
	}
}

// releaseQueued releases a queued frame that needs no agreement.
func (e *Engine) releaseQueued(now int64, f *Frame, why Why) {
	f.link.wait = waitNone
	fl := e.lookupFlow(f.P.Key(true), true)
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
	e.learnHeader(fl, f)
	e.releaseUnchecked(now, fl, f, why)
}

// releaseDeferredAcks tells clients the acknowledgements that waited for the secondary: all state that the primary had
// is common now.
func (e *Engine) releaseDeferredAcks(int64) {
	for fl := e.owed.head; fl != nil; fl = e.owed.head {
		e.owed.stopTimer(fl)
		if t := &fl.t; t.isClientBehind() {
			e.synthesizeAck(fl, t.p.ack, t.p.win, nil)
		}
	}
}

// enterEpoch brings fl into epoch: the secondary is a copy of the primary, so all that the primary said is common.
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
	t.s = t.p
	t.logOK = false // counts anew from what both have now
	if !isHousekeeping(fl.key.Kind) {
		fl.d.said.reset()
	}
	fl.d.next, fl.d.mask, fl.d.farMask, fl.d.replaced = 0, 0, 0, 0
}
