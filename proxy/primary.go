package proxy

import (
	"context"
	"encoding/binary"
	"time"

	"colod/compare"
	"colod/internal/frame"
)

// primary is the side whose guest's output reaches clients.
type primary struct {
	engine  *compare.Observed
	session Session
	hold    time.Duration // the engine's first budget
	budget  time.Duration
	min     time.Duration
	max     time.Duration

	epoch      uint64  // of the newest checkpoint begun
	holding    bool    // between BeginCheckpoint and EndCheckpoint
	clock      int64   // readWallOffset at BeginCheckpoint
	covered    Covered // by the checkpoint that ends
	waiting    uint64  // checkpoint that begins once the peer is done with the one before; 0: none
	peerDone   bool    // the peer has said that its side of the epoch's checkpoint is done
	ready      func(error)
	arm        func() // begins the arming checkpoint, which waits until nothing is owed to the guest
	armReply   func(error)
	early      earlyCheckpoint
	armed      bool // a checkpoint has completed: output is compared
	inputLost  uint64
	lostBefore bool
	// Of buffered epochs: the present one, the one that begins with the checkpoint under way or the next, what the
	// other side was told of that, and what the coordinator wants.
	buffered, next, nextTold, wantBuffer bool
	talking                              talking

	asked  asked
	moment func() // see Moment; nil: nobody waits for one

	counted uint32 // ID of the newest divergence that is counted

	log  toLog // input on its way to the other side's log
	late lateInput

	desc    compare.Descriptor // memory of the descriptor being read
	digests [maxDigests][compare.DigestLen]byte
	begun   int64 // beginning of the newest checkpoint
	resumed int64 // end of the newest checkpoint
}

// StartPrimary gives the data path its peer. The guest's output is stolen from
// now on, but still released at once, by the record's authority, until
// the first EndCheckpoint. The link belongs to the proxy afterwards, also on error.
func (p *Proxy) StartPrimary(ctx context.Context, link *Link, s Session) error {
	if err := p.callAndWait(ctx, func(reply func(error)) { reply(p.startPrimary(link, s)) }); err != nil {
		return err
	}
	// The bridge is asked once the proxy sees every frame, so that no address falls in between.
	if entries := p.readBridge(); len(entries) > 0 {
		p.postCall(func() { p.learnFromBridge(entries) })
	}
	return nil
}

func (p *Proxy) startPrimary(link *Link, s Session) error {
	if p.role != roleSolo && p.role != rolePrimary {
		link.close()
		return newRoleError("start as primary", p.role)
	}
	var err error
	if p.role == roleSolo && p.mode == Pass {
		err = p.takeOutputFromKernel()
	} else {
		err = p.openTap(true)
	}
	if err == nil {
		err = p.openUplinkTX()
	}
	if err == nil && p.seqadj.Len() > 0 {
		err = p.openUplinkRX()
	}
	if err == nil && p.seqadj.Len() > 0 {
		err = p.openTapTX()
	}
	if err != nil {
		link.close()
		return err
	}
	if p.link != nil {
		p.stats.addLink(p.link)
		p.link.close()
	}
	if p.pri != nil {
		p.drainTap()
		p.pri.engine.Solo(p.nowMono)
		p.pri.applyDecisions(p)
		p.flushQueues()
	}
	p.link, p.linkMore, p.linkPaused = link, true, false
	pri := &primary{min: p.opt.HoldMin, max: p.opt.HoldMax, session: s}
	pri.budget = min(max(4*p.opt.HoldMin, p.opt.HoldMin), p.opt.HoldMax)
	pri.hold = pri.budget
	pri.engine = compare.NewObserved(p.makeCompareConfig(s, pri.budget))
	pri.wantBuffer = p.wantBuffer
	p.pri, p.role = pri, rolePrimary
	p.seqadj.Each(link.sendAdjusted)
	p.seqadj.Gone()
	p.shareAllAddresses()
	return nil
}

// returnInputToKernel lets the kernel pass input on again, once no rewritten connection is left.
func (p *Proxy) returnInputToKernel() error {
	at := p.dev.Realtime()
	if err := p.setMode(Steal); err != nil {
		return err
	}
	p.readUplinkUntil(at)
	p.closeUplinkRX()
	return nil
}

// mirrorInput mirrors a client's frame to the other side.
func (r *primary) mirrorInput(p *Proxy, ktime int64, buf []byte, pd *frame.Parsed) {
	if r.holding {
		r.late.keepSegment(ktime, buf, pd)
	}
	r.engine.Input(p.nowMono, buf, pd)
	r.noteInput(p, buf)
	r.asked.noteRequest(p.nowMono, pd)
	if p.link == nil || r.epoch == 0 {
		return // the guest is not protected yet: the first checkpoint carries all
	}
	if pd.NTP(buf) {
		return // an answer to the primary alone: the other guest would say that it has not asked, which is a difference
	}
	if r.buffered && (!r.holding || r.next || r.waiting != 0) {
		return // nobody compares, and nobody was told that it arrived: the next checkpoint carries it
	}
	if p.link.countUnsent() > softBacklog {
		p.stats.InputLost++
		r.inputLost++
		return
	}
	kind := msgInput
	if pd.Kind == frame.KindTCP && pd.SegEnd() != pd.Seq {
		kind = msgInputTold
		r.log.noteSent(pd)
	}
	p.link.sendInput(kind, ktime, buf)
	p.stats.Mirrored++
	p.stats.MirroredBytes += uint64(len(buf))
}

// applyDecisions carries out what the engine has decided.
func (r *primary) applyDecisions(p *Proxy) {
	if p.link != nil && p.link.hasUnflushed() {
		r.engine.Notify(p.nowMono) // an occasion: something goes to the other node anyway
	}
	out := r.engine.Out()
	if len(out.Releases) > 0 {
		for i := range out.Releases {
			r.queueRelease(p, &out.Releases[i])
		}
		// Log, then output, then notify: the messages below tell what has been sent.
		p.upTX.flush(p)
	}
	if p.link != nil {
		for i := range out.Messages {
			p.link.sendEngineMessage(&out.Messages[i])
		}
	}
	gone := p.seqadj.Gone()
	for i := range gone {
		if p.link != nil {
			p.link.sendAdjustedGone(&gone[i])
		}
	}
	for i := range out.Divergences {
		d := &out.Divergences[i]
		again := d.ID <= r.counted // some come again when their exact place is known
		if !again {
			r.counted = d.ID
			p.stats.Divergences++
			if p.stats.ByReason == nil {
				p.stats.ByReason = make(map[string]uint64)
			}
			p.stats.ByReason[d.Reason.String()]++
		}
		ev := p.few.Info().Uint32("id", d.ID).Stringer("cause", d.Reason).Stringer("flow", d.Key).Uint32("epoch", d.Epoch).
			Uint32("seq", uint32(d.Seq)).Uint32("len", d.Len)
		if d.Exact {
			ev.Uint64("position", d.Position).Int("frame_offset", d.FrameOffset) // never the bytes: they are the guest's secrets
		}
		ev.Str("detail", d.Detail).Msg("the guests differ")
		p.opt.Events(Diverged{*d, again})
	}
	for i := range out.Tolerated {
		p.opt.Events(Tolerated{out.Tolerated[i]})
	}
	for _, f := range out.Free {
		p.pool.put(f)
	}
	out.Reset()
	if r.inputLost > 0 && !r.lostBefore {
		r.lostBefore = true
		p.opt.Events(InputLost{Frames: r.inputLost})
	}
}

// queueRelease sends one frame, or a part of one, to the network.
func (r *primary) queueRelease(p *Proxy, rel *compare.Release) {
	head := rel.Head[:rel.HeadLen]
	var payload []byte
	n := len(head)
	if rel.F != nil {
		payload = rel.F.Buf[rel.Payload[0]:rel.Payload[1]]
		n += len(payload)
	}
	if p.seqadj.Len() > 0 {
		p.adjustRelease(rel, head, payload)
	}
	switch rel.Reason {
	case compare.WhyAgreed:
		p.stats.Agreed++
	case compare.WhyCovered:
		p.stats.Covered++
		r.covered.Bytes += uint64(n)
	case compare.WhySolo:
		p.stats.Alone++
	case compare.WhyAck:
		p.stats.MadeAcks++
	}
	p.countRelease(n)
	if rel.F == nil {
		p.upTX.add(head, nil, nil)
		return
	}
	if rel.Last {
		p.hold.Add(time.Duration(rel.Held))
		if f := &rel.F.P; f.Kind != frame.KindTCP || f.SegEnd() != f.Seq {
			r.asked.noteAnswer(f)
			p.waits.Add(1)
			p.waited.Add(rel.Held)
			if rel.Reason == compare.WhyAgreed && p.nowMono-r.resumed < int64(compare.WarmUp) && rel.Held > p.warm.Load() {
				p.warm.Store(rel.Held)
			}
		}
		if rel.Reason == compare.WhyCovered {
			r.covered.Frames++
			r.covered.Longest = max(r.covered.Longest, time.Duration(rel.Held))
		}
		if rel.Reason == compare.WhyAgreed {
			p.agreed.Add(time.Duration(rel.Held))
		}
		p.upTX.add(head, payload, rel.F)
	} else {
		p.upTX.add(head, payload, nil)
	}
}

// adjustRelease rewrites a release of a connection that lived through a takeover.
func (p *Proxy) adjustRelease(rel *compare.Release, head, payload []byte) {
	switch {
	case rel.F == nil:
		var pd frame.Parsed
		frame.Parse(head, &pd)
		p.seqadj.Out(p.nowMono, head, &pd, pd.Len())
	case len(head) == 0:
		p.seqadj.Out(p.nowMono, payload, &rel.F.P, rel.F.P.Len())
	case rel.F.P.Kind == frame.KindTCP:
		// The head of a part: the geometry is the frame's, the numbers are its own.
		pd := rel.F.P
		be := binary.BigEndian
		pd.Seq, pd.Ack = frame.Num(be.Uint32(head[pd.L4+4:])), frame.Num(be.Uint32(head[pd.L4+8:]))
		pd.Flags = head[pd.L4+13]
		if pd.HasTS {
			pd.TSVal, pd.TSEcr = be.Uint32(head[pd.TSOff:]), be.Uint32(head[pd.TSOff+4:])
		}
		p.seqadj.Out(p.nowMono, head, &pd, len(payload))
	}
}

// BeginCheckpoint holds all output from now on, tells the peer that checkpoint
// n comes and waits until the peer has stopped describing.
func (p *Proxy) BeginCheckpoint(ctx context.Context, n uint64) error {
	return p.callAndWait(ctx, func(reply func(error)) { p.beginCheckpoint(n, reply) })
}

// Hold is BeginCheckpoint for a caller that does not wait: done is called with the outcome, on the proxy's thread, and must not
// block. It is not called when the proxy is closed meanwhile, or is given another role.
//
// Checkpoint 0 never comes: all output is held until GoSolo or Mute. It is for a primary that may have lost the record. Some
// frames need no word of the other guest, such as repeated ARP answers, and each of them would have switches send clients' frames here.
func (p *Proxy) Hold(n uint64, done func(error)) {
	p.callAsync(func(reply func(error)) { p.beginCheckpoint(n, reply) }, done)
}

func (p *Proxy) beginCheckpoint(n uint64, reply func(error)) {
	r := p.pri
	switch {
	case p.role != rolePrimary:
		reply(newRoleError("begin a checkpoint", p.role))
	case n == 0:
		r.holdIndefinitely(p)
		reply(nil)
	case p.link == nil:
		reply(ErrLink)
	case r.epoch == 0 && p.owed != nil:
		// Clients were told that this input arrived, and neither guest has it: once the pair is armed, the other
		// node may be the one that goes on, and nobody there could give it to its guest.
		r.arm = func() { r.holdForCheckpoint(p, n, reply) }
		r.armReply = reply
	default:
		r.holdForCheckpoint(p, n, reply)
	}
}

// holdIndefinitely holds all output of a guest that was protected; one that was not yet is let out by the record's authority.
func (r *primary) holdIndefinitely(p *Proxy) {
	p.announceFrom = 0
	if r.armed && !r.holding {
		p.drainTap()
		r.engine.BeginCheckpoint(p.nowMono)
		r.late.clear()
		r.holding = true
	}
}

// holdForCheckpoint holds all output for checkpoint n.
func (r *primary) holdForCheckpoint(p *Proxy, n uint64, reply func(error)) {
	p.drainTap()
	r.engine.BeginCheckpoint(p.nowMono)
	r.holding, r.ready = true, reply
	r.late.clear()
	r.clock = p.readWallOffset()
	silent := r.buffered && r.next && r.wantBuffer && r.peerDone && n == r.epoch+1 && n != r.early.n
	p.silent.Store(silent)
	if silent {
		// Nobody compares before this checkpoint nor after it: the other side has nothing to prepare.
		r.epoch = n
		r.ready = nil
		reply(nil)
		return
	}
	if r.epoch != 0 && !r.peerDone {
		r.waiting = n // the peer's side of the one before is not done yet
		return
	}
	r.announceCheckpoint(p, n)
}

// resumeArming lets the arming checkpoint begin that waits for what the guest is owed.
func (r *primary) resumeArming() {
	if arm := r.arm; arm != nil {
		r.arm, r.armReply = nil, nil
		arm()
	}
}

// readWallOffset is by how much, in ns, the wall clock is ahead of the monotonic one. Only setting it changes that. Of three
// readings the one counts that was interrupted least between the two clocks.
func (p *Proxy) readWallOffset() int64 {
	off := p.dev.Realtime() - p.dev.Monotonic()
	for range 2 {
		off = max(off, p.dev.Realtime()-p.dev.Monotonic())
	}
	return off
}

// announceCheckpoint tells the peer that checkpoint n comes.
func (r *primary) announceCheckpoint(p *Proxy, n uint64) {
	r.epoch, r.peerDone, r.waiting, r.begun = n, false, 0, p.nowMono
	r.next = r.wantBuffer
	r.engine.SetBuffer(r.next)
	if r.next != r.nextTold {
		p.link.sendBufferMode(r.next)
		r.nextTold = r.next
	}
	p.link.sendMark(msgCkptBegin, n)
	if ready := r.ready; ready != nil && n == r.early.n {
		r.ready, r.early.unready = nil, true
		ready(nil)
	}
}

// Stopped tells the peer when, by the primary's clock, its guest was stopped for checkpoint n.
func (p *Proxy) Stopped(n uint64, at time.Time) {
	if p.silent.Load() {
		return
	}
	p.postCall(func() {
		if p.role == rolePrimary && p.link != nil {
			p.link.sendTimedMark(msgCkptStopped, n, at.UnixNano())
		}
	})
}

// EndCheckpoint says that the primary's guest went on, at resume, after the
// completed checkpoint n: what it had sent before is released, what it sends
// from then on is compared.
func (p *Proxy) EndCheckpoint(ctx context.Context, n uint64, resume time.Time) error {
	return p.callAndWait(ctx, func(reply func(error)) { p.endWhenReady(n, resume, reply) })
}

// Cover is EndCheckpoint for a caller that does not wait; see Hold.
func (p *Proxy) Cover(n uint64, resume time.Time, done func(error)) {
	p.callAsync(func(reply func(error)) { p.endWhenReady(n, resume, reply) }, done)
}

// unansweredAfter is a wait in which a secondary that runs at all sends something.
const unansweredAfter = 100 * time.Millisecond

func (p *Proxy) endCheckpoint(n uint64, resume time.Time) error {
	r := p.pri
	if p.role != rolePrimary || !r.holding || r.epoch != n {
		return newRoleError("end a checkpoint", p.role)
	}
	p.drainTap()
	// A wall clock that was set back since QEMU took the time would make output of after the checkpoint look like
	// what it covers. Whenever in the checkpoint that was, by as much the line is moved; if it was before the guest
	// went on, less counts as covered, and another checkpoint follows.
	line := resume.UnixNano() + min(p.readWallOffset()-r.clock, 0)
	r.covered = Covered{N: n}
	r.engine.EndCheckpoint(p.nowMono, line)
	compared := !r.buffered
	r.holding, r.armed, r.buffered = false, true, r.next
	r.resetActivity(p)
	r.resumed = p.nowMono
	r.inputLost, r.lostBefore = 0, false
	if p.link != nil && !p.silent.Load() {
		p.link.sendMark(msgCkptEnd, n)
	}
	if p.linkPaused && r.peerDone {
		p.linkPaused, p.linkMore = false, true
	}
	r.applyDecisions(p)
	r.late.replayMissed(p)
	p.flushQueues()
	if compared && r.covered.Longest-time.Duration(p.nowMono-r.begun) >= unansweredAfter {
		p.stats.Unanswered++
	}
	p.opt.Events(r.covered)
	return nil
}

// AbortCheckpoint takes BeginCheckpoint back: the trigger failed, and both guests ran on.
func (p *Proxy) AbortCheckpoint(ctx context.Context, n uint64) error {
	return p.callAndWait(ctx, func(reply func(error)) {
		r := p.pri
		if p.role != rolePrimary || !r.holding || r.epoch != n && r.waiting != n {
			reply(newRoleError("abort a checkpoint", p.role))
			return
		}
		r.engine.AbortCheckpoint(p.nowMono)
		r.holding = false
		if p.silent.Load() {
			r.epoch = n - 1 // the peer was not told
		} else if r.waiting == n {
			r.waiting = 0 // nor was it here
		} else if p.link != nil {
			p.link.sendMark(msgCkptAbort, n)
			r.peerDone = true // nothing more is to come of it
		}
		reply(nil)
	})
}

// SetCheckpointCost tells what a checkpoint costs the guest now. A frame is held
// no longer than about that: then a checkpoint is cheaper than waiting.
func (p *Proxy) SetCheckpointCost(d time.Duration) {
	p.postCall(func() {
		if p.pri != nil {
			p.pri.budget = min(max(2*d, p.pri.min), p.pri.max)
			p.pri.engine.SetBudget(p.pri.budget)
		}
	})
}

// SetBuffered says whether the epochs that begin with the next checkpoints are buffered ones: output is not compared but
// waits for the checkpoint that covers it.
func (p *Proxy) SetBuffered(on bool) {
	p.postCall(func() {
		p.wantBuffer = on
		if p.pri != nil {
			p.pri.wantBuffer = on
		}
	})
}

// failWaiters: whoever waits for the peer does so in vain.
func (r *primary) failWaiters() {
	r.early.finishWait(ErrLink)
	if r.armReply != nil {
		r.armReply(ErrLink)
		r.arm, r.armReply = nil, nil
	}
	if r.ready != nil {
		r.ready(ErrLink)
		r.ready = nil
	}
}

// GoSolo releases all that is held: the caller has won the record, and this
// node speaks alone.
func (p *Proxy) GoSolo(ctx context.Context) error {
	return p.callAndWait(ctx, func(reply func(error)) {
		if p.role != rolePrimary {
			reply(newRoleError("release alone", p.role))
			return
		}
		if p.link != nil {
			p.stats.addLink(p.link)
			p.link.close()
			p.link = nil
		}
		p.pri.failWaiters()
		p.drainTap()
		p.pri.engine.Solo(p.nowMono)
		p.pri.applyDecisions(p)
		p.flushQueues()
		p.dropRoles()
		p.role = roleSolo
		reply(p.configureSoloPath())
	})
}
