package proxy

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sys/unix"

	"colod/compare"
	"colod/internal/frame"
	"colod/netfilter"
	"colod/proxy/afpacket"
	"colod/proxy/inputlog"
	"colod/proxy/internal/flooded"
	"colod/proxy/seqadj"
)

// This file is the data path on the secondary's host. It injects the mirrored input, describes the
// output, follows checkpoints, and promotes the copy in a takeover. The peer is the data path on
// the primary's host, and wire.go has its messages. STOP and RESUME are QEMU's events for a pause
// and its end. A sequence space is one copy's or the client's view of a connection's TCP numbers.

// secondary is the state of a data path in roleSecondary. Its copy of the VM receives the same
// input as the primary, but its output does not reach the network.
type secondary struct {
	// desc describes the secondary's output to the peer, and keeps the frames for a promotion.
	desc *compare.Describer
	// log keeps the client data that the secondary may still need.
	log *inputlog.Log
	// inherited holds the offsets of the connections that have survived earlier takeovers. They
	// translate from the primary's sequence space to the client's.
	inherited map[frame.FlowKey]compare.Adjusted

	// flooded keeps the segments that switches send to this host when the primary's has failed. It
	// is nil if the path cannot do that.
	flooded *flooded.Keeper
	// fedAt is when input of the primary last arrived, or the secondary resumed from a checkpoint,
	// by the wall clock. The primary has then had all that was flooded before. Held input counts
	// from its arrival, because it may be delivered only at the takeover.
	fedAt int64

	// tapFD is a duplicate of QEMU's file descriptor of the tap, or -1.
	tapFD int

	// epoch is the number of the newest checkpoint that has begun here.
	epoch uint64
	// waiter is the pending call of AwaitBegin.
	waiter beginWaiter
	// inCkpt is set from msgCkptBegin until the secondary's RESUME, or until the checkpoint is
	// aborted.
	inCkpt bool
	// stopped is set if the secondary has been paused since msgCkptBegin, or was paused already.
	// Only then does a RESUME end the checkpoint.
	stopped bool
	// standing is set while the secondary is paused.
	standing bool
	// resumeAt is the time of the RESUME that ended the last checkpoint, by the wall clock. Frames
	// with an earlier timestamp come from the state that the checkpoint replaced.
	resumeAt int64
	// lateUntil is the time until which such frames are expected and dropped; see latest.
	lateUntil int64
	// clock is the result of readWallOffset when the last checkpoint began or ended.
	clock int64
	// queued is the secondary's output since msgCkptBegin. It is empty unless inCkpt is set.
	queued []*compare.Frame

	// inputHeld is set while input waits: from msgCkptBegin until both the secondary's RESUME and
	// priStopped are known.
	inputHeld bool
	// priStopped is the time of the primary's STOP for this checkpoint, by the primary's wall
	// clock. It is 0 until msgCkptStopped arrives.
	priStopped int64
	// held is the waiting input, in order. It is empty unless inputHeld is set.
	held []heldInput
	// heldBytes is the size of held. Always heldBytes <= maxHeldInput.
	heldBytes int

	// tracked counts the msgInputTracked received on this link.
	tracked uint64
	// confirmed counts those that msgLogged has answered. Always confirmed <= tracked.
	confirmed uint64
	// void is set if some of the unanswered input is not in the log.
	void bool
	// unconfirmedBytes is the size of the input received since confirmLogged last answered, in
	// bytes.
	unconfirmedBytes int
	// confirmAt is when the next msgLogged is due, or 0 if none is pending.
	confirmAt int64

	// quiet is set in a buffered epoch. The secondary's output is kept for a promotion, but not
	// described to the peer. The secondary gets no input, because the next checkpoint includes its
	// effect. The primary announces that checkpoint only if the epoch after it is not buffered.
	quiet bool
	// nextQuiet is the value of the last msgBuffer, which applies from the next epoch on.
	nextQuiet bool
	// later is a checkpoint that was announced before an earlier, unannounced one has ended here.
	// It is 0 if there is none. The link is paused until it can begin.
	later uint64

	// taken counts the engine messages received from the peer.
	taken uint64
	// confirm is set if the peer waits for a msgReceived with that count.
	confirm bool

	// keys maps the flow numbers of this epoch to their keys.
	keys map[uint32]frame.FlowKey
	// oldKeys does so for the previous epoch, whose watermarks may still arrive.
	oldKeys map[uint32]frame.FlowKey
}

// heldInput is a client's frame that waits for the end of a checkpoint.
type heldInput struct {
	ktime int64  // when the primary host received it, by that host's wall clock
	buf   []byte // a copy of the frame
}

// maxInherited bounds the connections that have survived earlier takeovers.
const maxInherited = 1 << 20

// latest is how long (ns) after RESUME a frame from before the checkpoint may still arrive. The
// kernel can delay it between the device and the socket. After this time the timestamps are
// ignored, because the wall clock may have been set.
const latest = int64(1e9)

// clockNoise is how much (ns) two results of readWallOffset may differ if the clock was not set.
const clockNoise = int64(50e3)

// maxHeldInput bounds the input that waits for the end of a checkpoint, in bytes.
const maxHeldInput = 64 << 20

// StartSecondary makes this data path the secondary. This copy's input comes from link, and its
// output is described on link. No output reaches the network until Promote. The proxy takes
// ownership of link and s.TapFD, even on error.
func (p *Proxy) StartSecondary(ctx context.Context, link *Link, s Session) error {
	return p.callAndWait(ctx, func(reply func(error)) { reply(p.startSecondary(link, s)) })
}

func (p *Proxy) startSecondary(link *Link, s Session) error {
	fail := func(err error) error {
		link.close()
		if s.TapFD >= 0 {
			unix.Close(s.TapFD)
		}
		return err
	}
	if p.role == roleUnprotected || p.role == rolePrimary {
		return fail(newRoleError("start as secondary", p.role))
	}
	if err := p.setMode(netfilter.Mute); err != nil {
		return fail(err)
	}
	p.becomeMuted() // which is the role if a socket cannot be opened
	err := p.openTap(false)
	if err == nil {
		err = p.openTapTX()
	}
	if err == nil {
		err = p.openUplinkTX() // now, so that it cannot fail during a promotion
	}
	if err != nil {
		return fail(err)
	}
	p.link, p.linkMore, p.linkPaused = link, true, false
	p.sec = newSecondary(compare.NewDescriber(compare.Config{Key: s.Key}), s.TapFD)
	p.role = roleSecondary
	p.sec.keepFlooded(p)
	return nil
}

func newSecondary(d *compare.Describer, tapFD int) *secondary {
	return &secondary{
		desc:      d,
		log:       inputlog.New(),
		inherited: make(map[frame.FlowKey]compare.Adjusted),
		tapFD:     tapFD,
		keys:      make(map[uint32]frame.FlowKey),
	}
}

func (s *secondary) close(p *Proxy) {
	s.dropFlooded(p)
	if s.tapFD >= 0 {
		unix.Close(s.tapFD)
		s.tapFD = -1
	}
}

// handleOutput drops, queues or describes a frame of the secondary.
func (s *secondary) handleOutput(p *Proxy, f *compare.Frame) {
	switch {
	case f.KTime < s.resumeAt && p.nowMono < s.lateUntil:
		p.pool.put(f) // it was sent before the last checkpoint
	case s.inCkpt:
		s.queued = append(s.queued, f)
	default:
		s.describeFrame(p, f)
	}
}

// describeFrame passes a frame of the secondary to the input log and to the describer.
func (s *secondary) describeFrame(p *Proxy, f *compare.Frame) {
	s.log.ObserveVM(f.P.Key(true), &f.P)
	s.desc.Secondary(p.nowMono, f)
}

// sendDescriptions sends the describer's results and pending confirmations to the peer.
func (s *secondary) sendDescriptions(p *Proxy) {
	out := s.desc.Out()
	if p.link != nil && p.role == roleSecondary {
		if !s.quiet {
			p.link.sendDescriptions(out)
			for i := range out.FlowDefs {
				s.keys[out.FlowDefs[i].ID] = out.FlowDefs[i].Key
			}
		}
		if s.confirm {
			p.link.sendMark(msgReceived, s.taken)
			s.confirm = false
		}
		s.confirmLogged(p, p.link.urgent)
	}
	for _, f := range out.Free {
		p.pool.put(f)
	}
	out.Reset()
}

// handleWatermark records how far the primary has released a flow's output.
func (s *secondary) handleWatermark(p *Proxy, w compare.Watermark) {
	s.desc.Watermark(w)
	if w.Kind != frame.KindTCP {
		return
	}
	key, ok := s.keys[w.Flow]
	if !ok {
		key, ok = s.oldKeys[w.Flow]
	}
	if ok {
		s.log.Released(p.nowMono, key, w.Ack)
	}
}

// noteLogResult records whether the newest msgInputTracked is in the log. Each run of inputs with
// the same result gets its own msgLogged. So an input that is not logged delays only its own
// client's acknowledgement.
func (s *secondary) noteLogResult(p *Proxy, logged bool) {
	if s.inputHeld {
		return // all held input is answered together
	}
	if before := s.tracked - 1; s.void == logged && s.confirmed != before && p.link != nil {
		p.link.sendLogged(before, s.void)
		s.confirmed = before
	}
	s.void = !logged
}

// A VM usually responds to a request at once, and the response acknowledges the request. So
// msgLogged waits up to confirmDelay (ns) for the response's descriptor. A record of its own would
// wake the primary host, which would send the client an unnecessary acknowledgement. Input of
// confirmBytes or more is an upload. Its speed depends on the acknowledgements, so it is confirmed
// at once.
const (
	confirmDelay = int64(5e6)
	confirmBytes = 2 << 10
)

// confirmLogged sends msgLogged for the unanswered input if now is set, or if the message cannot
// wait any longer.
func (s *secondary) confirmLogged(p *Proxy, now bool) {
	if s.tracked == s.confirmed || s.inputHeld {
		return
	}
	s.confirmAt = cmp.Or(s.confirmAt, p.nowMono+confirmDelay)
	if now || s.void || s.unconfirmedBytes >= confirmBytes || p.nowMono >= s.confirmAt {
		p.link.sendLogged(s.tracked, s.void)
		s.confirmed, s.void, s.unconfirmedBytes, s.confirmAt = s.tracked, false, 0, 0
	}
}

// handleInput delivers or holds a client's frame that the primary has mirrored. It reports whether
// the frame is now in the log, or needs no logging.
func (s *secondary) handleInput(p *Proxy, ktime int64, buf []byte) (logged bool) {
	p.stats.Mirrored++
	p.stats.MirroredBytes += uint64(len(buf))
	s.fedAt = p.nowReal
	if !s.inputHeld {
		return s.deliverInput(p, buf)
	}
	if s.heldBytes+len(buf) > maxHeldInput {
		s.void = true
		// The comparison detects the loss, because the copies' responses will differ.
		p.stats.InputLost++
		return false
	}
	s.held = append(s.held, heldInput{ktime, append([]byte(nil), buf...)})
	s.heldBytes += len(buf)
	return false
}

// deliverInput logs a client's frame and injects it into the secondary. It reports whether the
// frame is in the log, or needs no logging.
func (s *secondary) deliverInput(p *Proxy, buf []byte) (logged bool) {
	var pd frame.Parsed
	frame.Parse(buf, &pd)
	p.addrs.learnFromInput(buf, &pd, p.opt.MAC)
	p.shareAddresses()
	s.desc.Input(p.nowMono, &pd)
	key := pd.Key(false)
	logged = s.log.Add(p.nowMono, key, &pd, buf)
	s.injectFrame(p, key, &pd, buf)
	return logged
}

// injectFrame rewrites buf in place into the secondary's sequence space, and queues it for the tap.
// buf must not change until tapTX is flushed.
func (s *secondary) injectFrame(p *Proxy, key frame.FlowKey, pd *frame.Parsed, buf []byte) {
	if s.quiet {
		return
	}
	switch pd.Kind {
	case frame.KindTCP:
		if seqOff, tsOff, ok := s.desc.Translate(key); ok && (seqOff|tsOff) != 0 {
			seqadj.ToVM(seqOff, tsOff).Rewrite(buf, pd)
		}
	case frame.KindFragment:
		var q frame.Parsed
		if pd.Begun(buf, &q) {
			seqOff, tsOff, _ := s.desc.Translate(q.Key(false))
			seqadj.ToVM(seqOff, tsOff).Rewrite(buf, &q)
		}
	case frame.KindICMP, frame.KindND:
		var q frame.Parsed
		if pd.Quoted(buf, &q) {
			seqOff, tsOff, _ := s.desc.Translate(q.Key(true))
			seqadj.ReturnedToVM(seqOff, tsOff).RewriteQuoted(buf, pd, &q)
		}
	}
	p.stats.Injected++
	p.tapTX.add(nil, buf, nil)
}

// replayLog injects the logged input that the secondary may lack.
func (s *secondary) replayLog(p *Proxy) {
	var pd frame.Parsed
	s.log.Replay(p.nowMono, func(buf []byte) { s.reinjectFrame(p, &pd, buf) })
}

// reinjectFrame injects a copy of a logged frame. It uses pd as scratch space.
func (s *secondary) reinjectFrame(p *Proxy, pd *frame.Parsed, buf []byte) {
	f := p.pool.get(len(buf))
	if f == nil {
		return
	}
	copy(f.Buf, buf) // the log's copy must stay in the client's sequence space
	frame.Parse(f.Buf, pd)
	s.injectFrame(p, pd.Key(false), pd, f.Buf)
	p.tapTX.flush(p)
	p.stats.Replayed++
	p.pool.put(f)
}

// beginCheckpoint handles msgCkptBegin. It describes the remaining output, holds further input and
// output, and replies with msgCkptReady.
func (s *secondary) beginCheckpoint(p *Proxy, n uint64) {
	p.drainTap()
	s.sendDescriptions(p)
	s.confirmLogged(p, true)
	s.epoch, s.inCkpt, s.stopped, s.inputHeld, s.priStopped = n, true, s.standing, true, 0
	s.clock = p.readWallOffset()
	p.link.sendMark(msgCkptReady, n)
	s.waiter.begun = n
	s.waiter.wakeIfBegun()
}

// abortCheckpoint undoes beginCheckpoint.
func (s *secondary) abortCheckpoint(p *Proxy) {
	s.inCkpt = false
	for _, f := range s.queued {
		s.describeFrame(p, f)
	}
	s.queued = s.queued[:0]
	s.releaseInput(p, 0)
}

// releaseInput delivers the held input. It skips datagrams that arrived before since, the time of
// the primary's STOP, because the checkpoint already includes their effect.
func (s *secondary) releaseInput(p *Proxy, since int64) {
	s.inputHeld = false
	held := s.held
	s.held, s.heldBytes = nil, 0
	var pd frame.Parsed
	for _, h := range held {
		frame.Parse(h.buf, &pd)
		if pd.Kind != frame.KindTCP && h.ktime < since {
			continue
		}
		if !s.deliverInput(p, h.buf) {
			s.void = true
		}
	}
	p.tapTX.flush(p)
}

// endCheckpoint begins a new epoch. The secondary has loaded a checkpoint and has resumed at the
// given time, as a copy of the primary.
func (s *secondary) endCheckpoint(p *Proxy, at int64) {
	announced := s.inCkpt
	if !announced {
		s.inCkpt = true // so that drainTap queues the frames
		s.epoch++
	}
	p.drainTap()
	s.inCkpt, s.resumeAt, s.lateUntil, s.fedAt = false, at, p.nowMono+latest, max(s.fedAt, at)
	s.sendDescriptions(p)
	if s.quiet {
		s.desc.Untold()
	}
	// If a checkpoint waits in later, nextQuiet applies to the epoch after that one.
	s.quiet = s.nextQuiet || s.later != 0
	s.desc.Reset(p.nowMono)
	s.log.Checkpoint(p.nowMono)
	s.oldKeys, s.keys = s.keys, make(map[uint32]frame.FlowKey)
	if p.link != nil && announced {
		p.link.sendMark(msgCkptDone, s.epoch)
	}
	// If the wall clock was set back during the checkpoint, timestamps cannot separate old frames
	// from new ones. All are dropped then. An old frame comes from the replaced state, and a
	// missing new frame only costs another checkpoint.
	set := p.readWallOffset()-s.clock < -clockNoise
	for _, f := range s.queued {
		if f.KTime < at || set { // it was sent before the checkpoint
			p.pool.put(f)
		} else {
			s.describeFrame(p, f)
		}
	}
	clear(s.queued)
	s.queued = s.queued[:0]
	s.clock = p.readWallOffset()
	if n := s.later; n != 0 && n <= s.epoch+1 {
		s.later = 0
		s.beginCheckpoint(p, n)
	}
	if p.linkPaused && s.later == 0 {
		p.linkPaused, p.linkMore = false, true
	}
	s.maybeReplay(p)
}

// maybeReplay lets input flow again once the secondary's RESUME and the primary's STOP are both
// known.
func (s *secondary) maybeReplay(p *Proxy) {
	if !s.inputHeld || s.inCkpt || s.priStopped == 0 {
		return
	}
	s.replayLog(p)
	s.releaseInput(p, s.priStopped)
}

// SecondaryStopped records QEMU's STOP event, which came at the given time.
func (p *Proxy) SecondaryStopped(at time.Time) {
	p.postCall(func() {
		s := p.sec
		if p.role != roleSecondary {
			return
		}
		s.standing, s.stopped = true, true
		if s.tapFD >= 0 && (s.inCkpt || s.quiet) {
			// Frames in the tap's queue are rewritten for the secondary's old state, so they must
			// not reach it after the checkpoint. The log still has them.
			if _, err := afpacket.DrainTap(s.tapFD); err != nil {
				p.log.Warn().Err(err).Msg("empty the tap's queue")
			}
		}
	})
}

// SecondaryResumed records QEMU's RESUME event, which came at the given time: the secondary has
// loaded the checkpoint and runs again.
func (p *Proxy) SecondaryResumed(at time.Time) {
	p.postCall(func() {
		s := p.sec
		if p.role != roleSecondary {
			return
		}
		s.standing = false
		if s.inCkpt && !s.stopped || !s.inCkpt && !s.quiet {
			return
		}
		p.nowMono, p.nowReal = p.dev.Monotonic(), p.dev.Realtime()
		s.endCheckpoint(p, at.UnixNano())
		s.sendDescriptions(p)
		p.flushQueues()
	})
}

// Promote makes the secondary's output reach the clients. The caller must have won the ownership
// record, and this copy must run on its own. Output that the former primary may not have released
// is sent at once. From now on, connections are rewritten into the clients' sequence space. The
// VM's addresses are announced. Soon afterwards the VM gets the segments that were flooded to this
// host.
func (p *Proxy) Promote(ctx context.Context) error {
	return p.callAndWait(ctx, func(reply func(error)) {
		if p.role != roleSecondary {
			reply(newRoleError("promote", p.role))
			return
		}
		reply(p.promoteSecondary())
	})
}

func (p *Proxy) promoteSecondary() error {
	s := p.sec
	// Handle what the former primary has sent so far. The loop is bounded, because it may never
	// stop sending.
	for i := 0; i < 64 && p.link != nil && !p.linkPaused && p.readLink(); i++ {
	}
	p.retireLink()
	p.addrs.follows = false
	p.drainTap()
	s.quiet = false
	if s.inCkpt {
		// The checkpoint did not reach this copy, so it continues from its own state.
		s.inCkpt = false
		for _, f := range s.queued {
			s.describeFrame(p, f)
		}
		s.queued = nil
	}
	if s.inputHeld {
		s.inputHeld = false
		held := s.held
		s.held, s.heldBytes = nil, 0
		for _, h := range held {
			s.deliverInput(p, h.buf)
		}
		p.tapTX.flush(p)
	}
	// Inject again all input that the secondary has not acknowledged, because the former primary
	// may have acknowledged it to the client. This must precede desc.Promote: the log is in the
	// former primary's sequence space, and Promote discards the offsets from there.
	s.replayOwedInput(p)
	unreleased, flows := s.desc.Promote(p.nowMono)
	p.seqadj = seqadj.New()
	for _, f := range s.inherited {
		p.seqadj.Add(p.nowMono, f)
	}
	for _, f := range flows {
		p.seqadj.Add(p.nowMono, f)
	}
	// Open the input path before the first frame leaves, because a client may respond at once.
	if err := p.configureUnprotectedPath(); err != nil {
		return err
	}
	p.announceAddresses()
	for _, f := range unreleased {
		p.releaseUnprotected(f)
	}
	p.upTX.flush(p)
	s.replayFlooded(p)
	out := s.desc.Out()
	for _, f := range out.Free {
		p.pool.put(f)
	}
	out.Reset()
	s.close(p)
	p.dropRoles()
	p.role = roleUnprotected
	p.upTX.flush(p)
	p.saveAdjusted()
	return nil
}
