package proxy

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sys/unix"

	"colod/compare"
	"colod/internal/frame"
	"colod/proxy/afpacket"
	"colod/proxy/inputlog"
	"colod/proxy/seqadj"
)

// secondary is the side whose guest runs along, unheard.
type secondary struct {
	desc *compare.Describer
	log  *inputlog.Log
	// inherited are the offsets of connections that lived through earlier
	// takeovers: from the primary's guest to the client.
	inherited map[frame.FlowKey]compare.Adjusted

	tapFD int

	epoch    uint64
	waiter   beginWaiter
	inCkpt   bool // between CkptBegin and our guest's RESUME
	stopped  bool // our guest's STOP was seen, or it stood still before
	standing bool // our guest stands still
	// Frames of before resumeAt (the kernel's time) that come until lateUntil (monotonic) are of before the checkpoint.
	resumeAt, lateUntil int64
	clock               int64            // readWallOffset at CkptBegin
	queued              []*compare.Frame // output since CkptBegin

	// Input waits from CkptBegin on until both our guest's RESUME and the
	// time of the primary's STOP are known.
	inputHeld  bool
	priStopped int64 // primary's STOP of this epoch, its clock; 0: not known yet
	held       []heldInput
	heldBytes  int

	toTell uint64 // msgInputTold that came
	told   uint64 // of them, those that the peer was answered about
	void   bool   // since the last answer, input came that is not in the log
	untold int    // bytes that came since the last answer
	tellAt int64  // when the next answer must go; 0: none waits

	// quiet: nobody wants to hear what the guest says in this epoch; it is kept for a promotion. Nor does the guest get input:
	// the next checkpoint brings it. The primary tells of that one's beginning only if the epoch after it is not quiet.
	quiet, nextQuiet bool
	later            uint64 // such a checkpoint, while the end of an earlier one has not been seen; 0: none

	taken   uint64 // engine messages of the peer
	confirm bool   // the peer waits to hear that they were

	// keys name the flows of this epoch and of the one before.
	keys, oldKeys map[uint32]frame.FlowKey
}

type heldInput struct {
	ktime int64 // of the primary's host
	buf   []byte
}

// maxInherited bounds the connections that lived through earlier takeovers.
const maxInherited = 1 << 20

// latest is how long (ns) after the guest went on a frame of before may still come, held up in the kernel between the device
// and the socket. Later ones are told by nothing but their order: their time of day may be anything.
const latest = int64(1e9)

// clockNoise is by how much (ns) two readings of readWallOffset may differ although the clock was not set.
const clockNoise = int64(50e3)

// maxHeldInput bounds the input that waits for the end of a checkpoint, in bytes.
const maxHeldInput = 64 << 20

// StartSecondary makes this node the one that runs along: the guest's input comes
// from link and its output is described there. Nothing of it reaches the
// network until Promote. The link and s.TapFD belong to the proxy afterwards, also on error.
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
	if p.role == roleSolo || p.role == rolePrimary {
		return fail(newRoleError("start as secondary", p.role))
	}
	if err := p.setMode(Mute); err != nil {
		return fail(err)
	}
	p.dropRoles()
	p.closeSockets()
	p.seqadj = seqadj.New()
	p.addrs.init()
	err := p.openTap(false)
	if err == nil {
		err = p.openTapTX()
	}
	if err == nil {
		err = p.openUplinkTX() // so that a promotion has nothing left that can fail
	}
	if err != nil {
		return fail(err)
	}
	if p.link != nil {
		p.link.close()
	}
	p.link, p.linkMore, p.linkPaused = link, true, false
	p.sec = newSecondary(compare.NewDescriber(compare.Config{Key: s.Key}), s.TapFD)
	p.role = roleSecondary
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

func (s *secondary) close() {
	if s.tapFD >= 0 {
		unix.Close(s.tapFD)
		s.tapFD = -1
	}
}

// handleOutput takes a frame of the secondary's guest.
func (s *secondary) handleOutput(p *Proxy, f *compare.Frame) {
	switch {
	case f.KTime < s.resumeAt && p.nowMono < s.lateUntil:
		p.pool.put(f) // of the time before the last checkpoint
	case s.inCkpt:
		s.queued = append(s.queued, f)
	default:
		s.describeFrame(p, f)
	}
}

func (s *secondary) describeFrame(p *Proxy, f *compare.Frame) {
	s.log.Guest(f.P.Key(true), &f.P)
	s.desc.Secondary(p.nowMono, f)
}

// sendDescriptions sends what the describer has to say.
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

// handleWatermark: the primary has released output of a flow.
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

// noteLogResult notes what became of the newest input that the peer waits to hear of. It is told of each run of them that had the same
// fate, so that one which is not in the log costs only its own client the early acknowledgement.
func (s *secondary) noteLogResult(p *Proxy, logged bool) {
	if s.inputHeld {
		return // all that waits has one answer
	}
	if before := s.toTell - 1; s.void == logged && s.told != before && p.link != nil {
		p.link.sendLogged(before, s.void)
		s.told = before
	}
	s.void = !logged
}

// A request is mostly answered at once, and the answer acknowledges it. So the word that a request is logged waits up to tellLater (ns) for the
// answer's descriptor. A record of its own would wake the primary's node, which would send the client an acknowledgement that it does not need.
// From tellBytes on, input is an upload, whose speed depends on its acknowledgements.
const (
	tellLater = int64(5e6)
	tellBytes = 2 << 10
)

// confirmLogged says how much input is logged: now, or when that cannot wait any longer.
func (s *secondary) confirmLogged(p *Proxy, now bool) {
	if s.toTell == s.told || s.inputHeld {
		return
	}
	s.tellAt = cmp.Or(s.tellAt, p.nowMono+tellLater)
	if now || s.void || s.untold >= tellBytes || p.nowMono >= s.tellAt {
		p.link.sendLogged(s.toTell, s.void)
		s.told, s.void, s.untold, s.tellAt = s.toTell, false, 0, 0
	}
}

// handleInput takes a client's frame from the primary. It reports whether the log has it now, if it belongs there.
func (s *secondary) handleInput(p *Proxy, ktime int64, buf []byte) (logged bool) {
	p.stats.Mirrored++
	p.stats.MirroredBytes += uint64(len(buf))
	if !s.inputHeld {
		return s.deliverInput(p, buf)
	}
	if s.heldBytes+len(buf) > maxHeldInput {
		s.void = true
		p.stats.InputLost++ // what was not delivered is seen by comparison: the guests' answers differ
		return false
	}
	s.held = append(s.held, heldInput{ktime, append([]byte(nil), buf...)})
	s.heldBytes += len(buf)
	return false
}

// deliverInput gives a client's frame to the guest, in the guest's own sequence space. It reports whether the log has it, if it belongs there.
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

// injectFrame rewrites buf in place and queues it for the tap: it must stay as it is until tapTX is flushed.
func (s *secondary) injectFrame(p *Proxy, key frame.FlowKey, pd *frame.Parsed, buf []byte) {
	if s.quiet {
		return
	}
	switch pd.Kind {
	case frame.KindTCP:
		if seqOff, tsOff, ok := s.desc.Translate(key); ok && (seqOff|tsOff) != 0 {
			seqadj.ToGuest(seqOff, tsOff).Rewrite(buf, pd)
		}
	case frame.KindFragment:
		var q frame.Parsed
		if pd.Begun(buf, &q) {
			seqOff, tsOff, _ := s.desc.Translate(q.Key(false))
			seqadj.ToGuest(seqOff, tsOff).Rewrite(buf, &q)
		}
	case frame.KindICMP, frame.KindND:
		var q frame.Parsed
		if pd.Quoted(buf, &q) {
			seqOff, tsOff, _ := s.desc.Translate(q.Key(true))
			seqadj.ReturnedToGuest(seqOff, tsOff).RewriteQuoted(buf, pd, &q)
		}
	}
	p.stats.Injected++
	p.tapTX.add(nil, buf, nil)
}

// replayLog gives the guest again what it may not have.
func (s *secondary) replayLog(p *Proxy) {
	var pd frame.Parsed
	s.log.Replay(p.nowMono, func(buf []byte) { s.reinjectFrame(p, &pd, buf) })
}

// reinjectFrame gives the guest a frame of the log; pd is memory for it.
func (s *secondary) reinjectFrame(p *Proxy, pd *frame.Parsed, buf []byte) {
	f := p.pool.get(len(buf))
	if f == nil {
		return
	}
	copy(f.Buf, buf) // the log keeps the client's space
	frame.Parse(f.Buf, pd)
	s.injectFrame(p, pd.Key(false), pd, f.Buf)
	p.tapTX.flush(p)
	p.stats.Replayed++
	p.pool.put(f)
}

// beginCheckpoint answers CkptBegin.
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

// abortCheckpoint takes begin back.
func (s *secondary) abortCheckpoint(p *Proxy) {
	s.inCkpt = false
	for _, f := range s.queued {
		s.describeFrame(p, f)
	}
	s.queued = s.queued[:0]
	s.releaseInput(p, 0)
}

// releaseInput ends the waiting of input. Datagrams that the primary's guest had
// before its STOP are part of the state that ours was given.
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

// endCheckpoint: our guest has loaded the checkpoint and runs as a copy of the primary's.
func (s *secondary) endCheckpoint(p *Proxy, at int64) {
	told := s.inCkpt
	if !told {
		s.inCkpt = true // so that what comes now waits
		s.epoch++
	}
	p.drainTap()
	s.inCkpt, s.resumeAt, s.lateUntil = false, at, p.nowMono+latest
	s.sendDescriptions(p)
	if s.quiet {
		s.desc.Untold()
	}
	s.quiet = s.nextQuiet || s.later != 0 // what the primary has told is of the checkpoint that waits
	s.desc.Reset(p.nowMono)
	s.log.Checkpoint(p.nowMono)
	s.oldKeys, s.keys = s.keys, make(map[uint32]frame.FlowKey)
	if p.link != nil && told {
		p.link.sendMark(msgCkptDone, s.epoch)
	}
	// Where the clock was set back in the checkpoint, nothing tells frames of before it from those of after. All of them
	// are dropped then: one of before is of a guest that is no more, and one of after is missed, which another checkpoint heals.
	set := p.readWallOffset()-s.clock < -clockNoise
	for _, f := range s.queued {
		if f.KTime < at || set { // of before the checkpoint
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
	if s.quiet && !s.inCkpt {
		p.opt.Events(Unheard{})
	}
}

// maybeReplay lets input flow again when both sides of the checkpoint are known.
func (s *secondary) maybeReplay(p *Proxy) {
	if !s.inputHeld || s.inCkpt || s.priStopped == 0 {
		return
	}
	s.replayLog(p)
	s.releaseInput(p, s.priStopped)
}

// SecondaryStopped says that the secondary's guest was stopped, at the time of
// QEMU's STOP event: for the checkpoint that the primary has begun, or because nobody listens to it.
func (p *Proxy) SecondaryStopped(at time.Time) {
	p.postCall(func() {
		s := p.sec
		if p.role != roleSecondary {
			return
		}
		s.standing, s.stopped = true, true
		if s.tapFD >= 0 && (s.inCkpt || s.quiet) {
			// Nothing in the tap's queue may reach the guest after the checkpoint:
			// it is rewritten for what the guest was before. The log has it.
			if _, err := afpacket.DrainTap(s.tapFD); err != nil {
				p.log.Warn().Err(err).Msg("empty the tap's queue")
			}
		}
	})
}

// SecondaryResumed says that the secondary's guest has loaded the checkpoint and
// runs on, at the time of QEMU's RESUME event.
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

// Promote makes the secondary the speaker. The caller has won the record and
// the guest runs on by itself. What the former speaker is not known to have
// released is sent at once, connections are rewritten from here on to what
// clients know, and the guest's addresses are announced.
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
	// What the former primary's node has sent until now counts; what it may send for ever does not.
	for i := 0; i < 64 && p.link != nil && !p.linkPaused && p.readLink(); i++ {
	}
	if p.link != nil {
		p.stats.addLink(p.link)
		p.link.close()
		p.link, p.linkMore, p.linkPaused = nil, false, false
	}
	p.addrs.follows = false
	p.drainTap()
	s.quiet = false
	if s.inCkpt {
		// The checkpoint did not reach this guest: it goes on from its own state.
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
	// Input that the guest has not acknowledged goes to it again: the client may have been told that it arrived. Our
	// log is in the former primary's space, and the describer knows the way from there only until it is promoted.
	s.replayOwedInput(p)
	unreleased, flows := s.desc.Promote(p.nowMono)
	p.seqadj = seqadj.New()
	for _, f := range s.inherited {
		p.seqadj.Add(p.nowMono, f)
	}
	for _, f := range flows {
		p.seqadj.Add(p.nowMono, f)
	}
	// The way in is open before the first word goes out: a client may answer at once.
	if err := p.configureSoloPath(); err != nil {
		return err
	}
	p.announceAddresses()
	for _, f := range unreleased {
		p.releaseUnprotected(f)
	}
	p.upTX.flush(p)
	out := s.desc.Out()
	for _, f := range out.Free {
		p.pool.put(f)
	}
	out.Reset()
	s.close()
	p.dropRoles()
	p.role = roleSolo
	p.upTX.flush(p)
	p.saveAdjusted()
	return nil
}
