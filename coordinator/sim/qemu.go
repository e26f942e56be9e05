package sim

import (
	"time"

	"colod/coordinator/pair"
	"colod/internal/frame"
)

// This file models QEMU with COLO: the first copy, checkpoints, and the end of COLO. The state
// stream between the two QEMUs passes through a relay in each colod. ahead.go has the checkpoints
// in which the primary resumes before the secondary has loaded the state.
//
// Terms and names from other files:
//   - The guest is the simulated operating system in the VM, and v.n is QEMU's host. n.tapq has the
//     frames that the guest has not read yet.
//   - w.after, n.kernel and n.colod schedule a function in simulated time, in ns. The last two wait
//     while the host is paused. n.kernel drops the function if the host has no power, and n.colod
//     if the present run of colod has ended. n.hears(o) says that what o sends reaches n.
//   - The secondary answers a checkpoint twice: RECEIVED when it has the whole state, and LOADED
//     when it has loaded the state. The primary "runs ahead" if its own relay gives both answers
//     early. The "true" LOADED is then the one from the secondary.
//   - The overlays hold what the secondary has written since the last checkpoint, and the old
//     content of what the primary has overwritten. disk.base is the image below them (disk.go).
//   - A connection that has survived a takeover is "rewritten": colod adjusts its sequence numbers,
//     because the client and the new primary count differently. The host saves a table of these
//     connections for the next run of colod.
//   - A mutation (w.opt.Mutation) is a deliberate bug, with which a test shows that the checks of
//     the simulation find it (mutation.go).

// qemu is the QEMU process of one copy of the VM, with its guest.
type qemu struct {
	n      *host
	id     uint64 // colod's ID for it: the number of the action that launched or found it
	alive  bool
	halted bool // paused, for a checkpoint or by an operator
	paused bool // paused by an operator
	copies bool // the end of the first copy is under way
	loose  bool // runs without colod
	noted  bool // its guest has crashed as a secondary, and colod has seen no STOP since
	unseen bool // its guest had crashed when colod let it go: the next colod cannot know
	frozen bool // hangs: neither guest nor monitor does anything
	loaded bool // has a guest, and does not merely wait for one
	g      guest
	disk   disk

	lag     int64 // largest delay of its guest, ns
	readAt  int64 // when the guest reads the newest frame that waits
	timerAt int64

	toldAt int64 // when colod gets the newest event of QEMU

	peer     *qemu // the other copy's QEMU
	primary  bool
	broken   bool // its COLO stream is cut
	ckpt     *ckpt
	sending  *ckpt  // the checkpoint of which it runs ahead, until its relay has the true LOADED
	stopsAt  int64  // when (wall clock, ns) its QEMU last began to stop the primary
	came     int    // frames for the guest since then
	loads    uint64 // checkpoints that it has taken
	adjusted []byte // the rewritten connections, as its host keeps them on disk
	unsaved  bool   // adjusted is outdated; saving has the newest table
	saving   []byte // the table that is on its way to the disk
	torn     bool   // the table of its rewritten connections was lost with a run of colod
}

// ckpt is a checkpoint under way between two QEMUs.
type ckpt struct {
	state    guest
	stopped  bool      // the primary is paused, and state is set
	received bool      // the secondary has all of it
	done     bool      // the secondary has loaded it, or has failed to
	corrupt  bool      // the secondary cannot load it
	transfer *transfer // nil unless the primary runs ahead
}

func (v *qemu) running() bool {
	return v.alive && v.loaded && !v.halted && !v.frozen && !v.g.crashed && v.n.powered && !v.n.paused
}

// wake lets the guest continue with the frames and timers that wait for it.
func (v *qemu) wake() {
	if !v.running() {
		return
	}
	for range v.n.tapq {
		v.expectRead()
	}
	v.timerAt = 0
	v.arm()
}

// expectRead lets the guest read a frame after a while, in the order of arrival.
func (v *qemu) expectRead() {
	w := v.n.w
	at := w.now + 5*us + w.rng.Int64N(v.lag+1)
	if w.rnd(200) == 0 {
		at += w.rng.Int64N(150 * ms)
	}
	v.readAt = max(v.readAt, at)
	v.n.kernel(v.readAt-w.now, v.guestRead)
}

// kill ends the process; tell says that colod is to notice.
func (v *qemu) kill(tell bool) {
	if !v.alive {
		return
	}
	n := v.n
	// The stream breaks with QEMU, unless QEMU had run ahead of a checkpoint. Then the relay has
	// the whole state, and sends its buffer until the session is cut.
	if v.sending == nil || v.ckpt != nil {
		v.breakColo()
	}
	v.alive = false
	n.tapq = n.tapq[:0]
	if tell {
		n.colod(n.w.between(0, 3*ms), func() { n.step(pair.QEMUDied{QEMU: v.id, Reason: "killed"}) })
	}
}

// breakColo cuts QEMU's state stream. Each QEMU notices when its own relay closes. The other host's
// relay closes once the cut reaches it.
func (v *qemu) breakColo() {
	s := v.peer
	if s == nil || v.broken {
		return
	}
	v.breakRelay()
	s.n.kernel(s.n.w.between(50*us, ms), func() {
		if s.peer == v && !s.broken && s.n.hears(v.n) {
			s.breakRelay()
		}
	})
}

// coloError is what QEMU does when its stream breaks: it reports the error, and stays as it is
// until it is freed.
func (v *qemu) coloError() {
	if v.alive && !v.frozen {
		v.event(v.n.w.between(0, ms), func(id uint64, _ time.Time) pair.Event { return pair.COLOExit{QEMU: id, Reason: "error"} })
	}
}

// event gives colod an event of QEMU with its time, after all earlier events.
func (v *qemu) event(d int64, make func(id uint64, at time.Time) pair.Event) {
	n := v.n
	at := n.wallTime()
	v.toldAt = max(v.toldAt, n.w.now+d)
	n.colod(v.toldAt-n.w.now, func() {
		if n.qemu == v && v.alive {
			n.step(make(v.id, at))
		}
	})
}

func vmStopped(id uint64, at time.Time) pair.Event { return pair.VMStopped{QEMU: id, At: at} }
func vmResumed(id uint64, at time.Time) pair.Event { return pair.VMResumed{QEMU: id, At: at} }

// halt pauses this copy. A colod that sees the STOP event drops its note of a crash.
func (v *qemu) halt() {
	if !v.halted {
		v.halted, v.noted = true, v.noted && (!v.n.up || v.n.exited)
		v.event(v.n.w.between(0, ms), vmStopped)
	}
}

func (v *qemu) resume() {
	if v.halted {
		v.halted, v.paused = false, false
		v.event(v.n.w.between(0, ms), vmResumed)
		if w := v.n.w; w.opt.Clocks {
			v.n.setClock, w.clockSet = w.between(-2*sec, 2*sec), true
		}
		if v.n.setClock != 0 {
			v.n.offset += v.n.setClock
			v.n.setClock = 0
		}
		v.wake()
	}
}

// take makes the guest of v a copy of g.
func (v *qemu) take(g *guest) {
	v.g = *g
	v.g.tsBase += uint32((v.n.w.now - g.tsAt) / ms)
	v.g.tsAt = v.n.w.now
	v.loaded, v.torn, v.adjusted, v.unsaved = true, false, nil, false
	v.timerAt = 0
}

// join makes p the primary and s the secondary, at the end of the first copy.
func join(p, s *qemu) {
	s.take(&p.g)
	p.peer, s.peer = s, p
	p.primary, s.primary = true, false
	p.broken, s.broken = false, false
	p.ckpt, s.ckpt = nil, nil
	s.loads = 0
	p.disk = disk{base: p.disk.readBlocks()}
	s.disk = p.disk
}

// checkpoint models QEMU's COLO checkpoint, once it was asked for. The secondary pauses first. When
// it has received the whole state, it loads that state and resumes. Only then does the primary
// resume.
func (v *qemu) checkpoint() {
	w, s := v.n.w, v.peer
	c, after := v.beginCheckpoint()
	if c == nil {
		return
	}
	after(w.between(100*us, ms), func() {
		s.halt()
		v.stopsAt, v.came = v.n.wall(), 0
		after(w.between(50*us, ms), func() {
			v.stopPrimary(c)
			after(w.between(2*ms, 40*ms), func() { s.receive(v, c) })
		})
	})
}

// checkpointEarly is a checkpoint to whose request the primary's relay replies. The primary stops
// first. The secondary's relay keeps the request until its data path has begun the checkpoint.
func (v *qemu) checkpointEarly(plan relayPlan) {
	w, s := v.n.w, v.peer
	c, after := v.beginCheckpoint()
	if c == nil {
		return
	}
	w.stats.Early++
	passRequest := func() {
		after(w.between(20*us, ms), func() {
			s.halt()
			after(w.between(100*us, 40*ms), func() { s.receive(v, c) })
		})
	}
	v.stopsAt, v.came = v.n.wall(), 0
	v.n.kernel(w.between(50*us, ms), func() {
		if v.ckpt != c || !v.alive || v.broken || v.frozen {
			return
		}
		v.stopPrimary(c)
		if plan.ahead && v.disk.unsent == (blocks{}) {
			v.runAhead(c)
		}
		after(w.between(20*us, ms), func() {
			v.sendWrites()
			if plan.ahead && c.transfer == nil { // the flush had to wait for the wire
				v.runAhead(c)
			}
			switch {
			case plan.await == 0 || w.opt.Mutation == RequestUnguarded:
				passRequest()
			case s.n.px != nil:
				s.n.px.AwaitBegin(plan.await, passRequest)
			}
		})
	})
}

// beginCheckpoint returns nil if a checkpoint is under way, because QEMU ignores the request then.
// after runs the checkpoint's next step d ns later, or once the stream moves again.
func (v *qemu) beginCheckpoint() (c *ckpt, after func(d int64, next func())) {
	if v.ckpt != nil {
		return nil, nil
	}
	if v.sending != nil {
		v.n.w.fail("overlap", "%s begins a checkpoint before the last one is loaded", v.n.name)
	}
	s, c := v.peer, &ckpt{corrupt: v.n.w.chance(300)}
	v.ckpt, s.ckpt = c, c
	// The checkpoint is valid while QEMU or its relay still works on it, over an intact stream to
	// the same secondary.
	valid := func() bool { return (v.ckpt == c && v.alive || v.sending == c) && !v.broken && v.peer == s }
	reach := func() bool { return s.ckpt == c && v.reachesSecondary(s) }
	return c, func(d int64, next func()) { v.n.w.after(d, func() { v.step(s, valid, reach, next) }) }
}

// reachesSecondary reports whether the streams of v get through to its secondary s now.
func (v *qemu) reachesSecondary(s *qemu) bool {
	return s.alive && !s.broken && s.peer == v && v.n.hears(s.n) && s.n.hears(v.n)
}

// stopPrimary pauses the primary, and takes its guest's state into the checkpoint.
func (v *qemu) stopPrimary(c *ckpt) {
	v.halt()
	v.sendWrites()
	if v.n.w.opt.Deaf {
		v.throwAway()
	}
	c.state, c.stopped = v.g, true
}

// receive gives the secondary the whole checkpoint of its primary p.
func (v *qemu) receive(p *qemu, c *ckpt) {
	w := v.n.w
	c.received = true
	if c.transfer != nil {
		p.answerRelay(c, false, w.between(20*us, 2*ms))
	}
	v.n.kernel(w.between(100*us, w.plan.load), func() { v.load(p, c) })
}

// throwAway is what QEMU does with frames that it reads from the tap while it pauses the VM. It
// drops the frames that have come since the stop began, and notes their TCP segments in
// flow.thrown.
func (v *qemu) throwAway() {
	w, q := v.n.w, v.n.tapq
	keep := len(q) - min(len(q), v.came)
	v.n.tapq = q[:keep]
	var p frame.Parsed
	for _, b := range q[keep:] {
		frame.Parse(b, &p)
		if f := w.flows[p.SrcPort]; f != nil && p.Kind == frame.KindTCP && p.SegEnd() != p.Seq {
			f.thrown = append(f.thrown, uint32(p.Seq))
			w.stats.Thrown++
		}
	}
}

// step continues a checkpoint if both sides still can. It waits while one side hangs or is paused.
// v is the primary, and s the secondary. A hanging primary does not matter once it has run ahead,
// because its relay has the state.
func (v *qemu) step(s *qemu, valid, reach func() bool, next func()) {
	w := v.n.w
	switch {
	case !valid():
	case v.frozen && v.ckpt != nil || v.n.paused || s.frozen || s.n.paused || !s.alive || !s.n.powered || !reach():
		// The stream is stalled until it is cut, or the obstacle is gone.
		w.after(20*ms, func() { v.step(s, valid, reach, next) })
	default:
		next()
	}
}

// load is the secondary's last step: it takes what it has received, whatever became of the primary.
func (v *qemu) load(p *qemu, c *ckpt) {
	if !v.alive || v.ckpt != c || c.done {
		return
	}
	if v.frozen {
		v.n.kernel(20*ms, func() { v.load(p, c) })
		return
	}
	w := v.n.w
	if c.corrupt { // the old guest is overwritten, and there is no new one
		w.logf("%s: the checkpoint cannot be loaded", v.n.name)
		w.stats.FailedLoads++
		c.done, v.loaded = true, false
		v.breakColo()
		return
	}
	v.applyCheckpoint(c)
	v.ckpt = nil
	v.resume()
	if c.transfer != nil {
		p.answerRelay(c, true, w.between(100*us, 2*ms))
		return
	}
	w.after(w.between(100*us, 2*ms), func() { p.peerLoaded(v, c) })
}

// applyCheckpoint replaces the secondary's memory and empties its overlays.
func (v *qemu) applyCheckpoint(c *ckpt) {
	c.done = true
	v.take(&c.state)
	v.loads++
	v.disk = disk{base: v.disk.base}
	v.checkDisk()
}

// peerLoaded resumes the primary when it learns that the secondary has loaded the state.
func (v *qemu) peerLoaded(s *qemu, c *ckpt) {
	if !v.alive || v.ckpt != c || v.broken {
		return
	}
	if v.frozen || v.n.paused || !v.n.hears(s.n) {
		v.n.w.after(20*ms, func() { v.peerLoaded(s, c) })
		return
	}
	v.ckpt = nil
	v.resume()
}

// free ends COLO on this side, and commits the overlays.
func (v *qemu) free() {
	v.disk = disk{base: v.disk.readBlocks()}
	if v.isLoading() && v.n.w.opt.Mutation == OldOverlays {
		v.applyCheckpoint(v.ckpt)
	}
	v.checkDisk()
	v.ckpt = nil
	if v.peer != nil {
		v.breakColo()
		v.peer = nil
	}
	v.resume()
}
