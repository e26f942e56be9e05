package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/internal/frame"
	"colod/netfilter"
	"colod/proxy"
)

// This file models the driver: it carries out the actions of the pair machine on the simulated QEMU
// and the real data path, with random delays and failures.
//
// A lane is a queue of jobs that run one after the other: the driver has one for QEMU, one for the
// data path and one for the witness. A session is one attempt to protect the VM with one other
// host, and is cut when it ends. A loose QEMU runs without colod. n.colod(d, fn) runs fn after d ns
// unless colod has ended by then, and w.chance(n) is a random failure, once in n times.

// show logs an event or action in the story, except those that come all the time.
func (n *host) show(dir string, x any) {
	if !n.w.opt.Trace {
		return
	}
	switch x := x.(type) {
	case pair.ReadRecord, pair.Warn:
		return
	case pair.RecordRead:
		if x.Err == "" {
			return
		}
	case pair.Send:
		if st, ok := x.Msg.(pair.Status); ok {
			if n.w.opt.Verbose {
				n.w.logf("%s -> status to %s: %v ready %t", n.name, x.To, st.State, st.Ready)
			}
			return
		}
	case pair.Received:
		if _, ok := x.Msg.(pair.Status); ok {
			return
		}
	}
	n.w.logf("%s %s %T%+v", n.name, dir, x, x)
}

// act carries out one action of the pair machine, as the driver does.
func (n *host) act(a pair.Action) {
	w := n.w
	n.show("->", a)
	switch a := a.(type) {
	case pair.Moved:
		if a.From == pair.Claiming && a.To == pair.Promoting && a.Role == pair.Primary {
			w.stats.Takeovers++
		}
		n.leftBehind(a.To)
		n.checkNotParted()
	case pair.Warn, pair.Note, pair.KeepCrash:
	case pair.StopSaving:
		n.colod(int64(w.rnd(int(sec))), func() { n.step(pair.Saving{}) })
	case pair.Answer:
		if n.answers[a.ID] = a.Err; a.ID == wishedStart && a.Err != "" { // as the driver does
			n.post(pair.Wished{View: restart.View{HasFailed: true}})
			n.colod(2*sec, n.startWished)
		}
	case pair.Maintained:
		n.kept.on, n.kept.why, n.kept.rev = a.On, a.Why, a.Rev
	case pair.Wished:
		n.kept.wish, n.isStartDue = a.View.Wish, a.View.Phase == restart.Due
		n.startWished()
	case pair.Inherit:
		n.inherit(a)
	case pair.Fault:
		w.fail("machine", "%s: %s", n.name, a.Text)
	case pair.Exit:
		n.exit()

	case pair.ReadRecord:
		n.readRecord(a)
	case pair.Swap:
		n.swap(a)

	case pair.FindQEMU:
		n.onQEMU(ms, 10*ms, func() pair.Event {
			v := n.qemu
			if v == nil || !v.alive || v.loose {
				return pair.QEMUFound{Op: a.Op, Outside: v != nil && v.alive}
			}
			v.id = a.Op
			// The pair machine learns of a crash again if colod has kept a note of it, or if the
			// crashed copy is not a secondary.
			if v.noted || v.g.crashed && (v.peer == nil || v.primary) {
				defer v.event(0, func(id uint64, _ time.Time) pair.Event { return pair.GuestCrashed{QEMU: id, Kind: pair.CrashPanic} })
			}
			return pair.QEMUFound{Op: a.Op, Found: true, Paused: v.paused}
		})
	case pair.LaunchQEMU:
		// A new secondary ends the host's promise not to take over.
		n.waived = n.waived && !a.Incoming
		n.launch(a)
	case pair.EndQEMU:
		n.onQEMU(ms, 30*ms, func() pair.Event {
			switch v := n.qemu; {
			case v == nil || !v.alive || v.loose:
			case a.LetGo:
				return v.letGo(a)
			default:
				v.kill(false)
			}
			return pair.QEMUGone{Op: a.Op}
		})
	case pair.PowerDown:
		n.onQEMU(ms, 500*ms, func() pair.Event { n.powerOff(); return nil })
	case pair.PauseVM:
		n.onMonitor(func(v *qemu) { v.halt(); v.paused = true }, func(err string) pair.Event { return pair.VMPaused{Op: a.Op, Err: err} })
	case pair.ContVM:
		n.onMonitor(func(v *qemu) {
			if v.ckpt == nil {
				v.resume()
			}
		}, func(err string) pair.Event { return pair.VMContinued{Op: a.Op, Err: err} })
	case pair.ResetVM:
		n.onMonitor((*qemu).reset, func(err string) pair.Event { return pair.VMReset{Op: a.Op, Err: err} })
	case pair.Forget:
		n.forgot = true
		if !w.arb.rec.Ended {
			w.fail("machine", "%s forgets a guest that was not ended", n.name)
		}
	case pair.CheckQEMU:
		n.onQEMU(100*us, ms, func() pair.Event {
			return pair.QEMUChecked{Op: a.Op, Err: errIf(n.qemu == nil || !n.qemu.alive || n.qemu.frozen)}
		})
	case pair.FreeQEMU:
		n.free(a)
	case pair.CutSession:
		if n.sess != nil && n.sess.name == a.Session {
			n.endSession(n.sess)
		}
	case pair.Copy:
		n.copyVM(a)
	case pair.Trigger:
		n.trigger(a)

	case pair.Mute:
		n.onPath(func(reply func(error)) {
			if w.chance(30) {
				reply(errSim)
				return
			}
			// A VM that is released from colod keeps its network, and is not blocked.
			if v := n.qemu; v != nil && v.alive && (v.loose || a.LetGo) {
				// QEMU's end must not overtake the handover
				n.colod(w.between(0, 20*ms), func() { n.handOver(reply) })
				return
			}
			if w.opt.Mutation == DeafMute && w.rnd(2) == 0 {
				reply(nil)
				return
			}
			n.px.Do(reply, func(ctx context.Context, p *proxy.Proxy) error { return p.Mute(ctx) })
		}, func(err string) pair.Event { return pair.Muted{Op: a.Op, Err: err} })
	case pair.Speak:
		n.speak(a)
	case pair.Unbind:
		n.unbind(a, w.now+20*sec, w.chance(6))
	case pair.Link:
		n.connectPath(a)
	case pair.FindMoment:
		n.px.Moment(func() { n.post(pair.Moment{}) })
		n.turnSoon()
	case pair.Hold:
		n.hold(a)
	case pair.HoldAll:
		n.px.Do(nil, func(ctx context.Context, p *proxy.Proxy) error { return p.BeginCheckpoint(ctx, 0) })
		n.turnSoon()
	case pair.MarkStopped:
		if w.opt.Mutation == CoverEarly {
			n.px.Do(nil, func(ctx context.Context, p *proxy.Proxy) error { return p.EndCheckpoint(ctx, a.N, a.At) })
		}
		if v := n.qemu; w.opt.Deaf && v != nil {
			n.px.Deaf(time.Unix(0, v.stopsAt), a.At)
		}
		n.px.Do(nil, func(_ context.Context, p *proxy.Proxy) error { p.Stopped(a.N, a.At); return nil })
		n.turnSoon()
	case pair.Cover:
		if s := n.sess; s != nil && s.transfer != nil {
			n.coverAhead(a, s)
			return
		}
		n.onPath(func(reply func(error)) {
			if n.sess == nil || n.sess.cut {
				reply(errSim)
				return
			}
			switch w.opt.Mutation {
			case CoverEarly: // it has been covered already
				reply(nil)
				return
			case CoverLate:
				a.At = a.At.Add(20 * time.Millisecond)
			}
			n.px.Do(reply, func(ctx context.Context, p *proxy.Proxy) error { return p.EndCheckpoint(ctx, a.N, a.At) })
		}, func(err string) pair.Event {
			if err == "" {
				w.stats.Checkpoints++
			}
			return pair.Covered{N: a.N, Err: err}
		})
	case pair.SecondaryStopped:
		n.tapq = n.tapq[:0] // see proxy.SecondaryStopped: the tap's queue is emptied
		n.px.SecondaryStopped(a.At)
		n.turnSoon()
	case pair.SecondaryResumed:
		if n.sess != nil && n.qemu != nil {
			n.sess.told = min(n.sess.told+1, n.qemu.loads) // the next one may be loaded already
		}
		n.px.SecondaryResumed(a.At)
		n.turnSoon()

	case pair.Choose:
		n.choose(a)
	case pair.Fence:
		n.fence(a)
	case pair.Send:
		if p, ok := a.Msg.(pair.Prepare); ok {
			n.begin(p.Session, w.byName(a.To))
		}
		if s, ok := a.Msg.(pair.Status); ok && s.Waived != "" {
			n.waived = true
		}
		n.send(a.To, a.Msg)
	default:
		w.fail("model", "unknown action %T", a)
	}
}

type simError struct{}

func (simError) Error() string { return "simulated failure" }

var errSim error = simError{}

func errIf(bad bool) string {
	if bad {
		return errSim.Error()
	}
	return ""
}

// onQEMU runs fn on QEMU's lane, after a delay between lo and hi ns. The pair machine gets the
// event that fn returns.
func (n *host) onQEMU(lo, hi int64, fn func() pair.Event) {
	n.qemuLane.do(func(done func()) {
		n.colod(n.w.between(lo, hi), func() {
			ev := fn()
			done()
			if ev != nil {
				n.step(ev)
			}
		})
	})
}

// onMonitor runs a command on QEMU's monitor. Now and then the command takes effect, but colod gets
// an error.
func (n *host) onMonitor(do func(*qemu), ev func(err string) pair.Event) {
	n.onQEMU(100*us, 2*ms, func() pair.Event {
		v := n.qemu
		if v == nil || !v.alive || v.frozen {
			return ev("no VM that answers")
		}
		do(v)
		return ev(errIf(n.w.chance(20)))
	})
}

// onPath carries out a job on the data path's lane; job has to call reply, now or later.
func (n *host) onPath(job func(reply func(error)), ev func(err string) pair.Event) {
	n.pathLane.do(func(done func()) {
		n.colod(n.w.between(20*us, 500*us), func() {
			answered := false
			job(func(err error) {
				if answered {
					return
				}
				answered = true
				text := ""
				if err != nil {
					text = err.Error()
				}
				n.colod(n.w.between(us, 50*us), func() {
					done()
					n.step(ev(text))
				})
			})
			n.turnSoon()
		})
	})
}

// launch starts a QEMU, which either boots the VM or waits for the state of the primary.
func (n *host) launch(a pair.LaunchQEMU) {
	w := n.w
	s := n.sess
	n.onQEMU(30*ms, 200*ms, func() pair.Event {
		// l is the host on which the VM runs without colod, or nil.
		switch l := w.loose(); {
		case l == n && (a.Incoming || w.chance(5)):
			return pair.QEMULaunched{Op: a.Op, Err: "the guest runs here without colod", Outside: true}
		case l == n: // the launch adopts that QEMU
			l.qemu.loose, l.qemu.id = false, a.Op
			w.stats.Adopted++
			return pair.QEMULaunched{Op: a.Op, Outside: true}
		case l != nil && !a.Incoming:
			w.fail("twice", "%s starts the guest, which runs on %s without colod", n.name, l.name)
		case a.Incoming && (s == nil || s.cut || s.name != a.Session):
			return pair.QEMULaunched{Op: a.Op, Err: "the session is over"}
		// Any launch may fail. With bad disks, two of three boots fail too.
		case w.chance(20), w.opt.BadDisks && w.faults && !a.Incoming && w.rnd(3) != 0:
			return pair.QEMULaunched{Op: a.Op, Err: "no room"}
		case a.Incoming && (n.role() == "solo" || n.role() == "primary"):
			w.fail("model", "%s launches a secondary, and its path is %s", n.name, n.role())
		// disk.Layout.Recover refuses such disks
		case !a.Incoming && !a.Chosen && (n.image.behind || n.image.unfinished):
			return pair.QEMULaunched{Op: a.Op, Err: "the disks here are older than those of another node"}
		case n.qemu != nil && n.qemu.alive:
			w.fail("twice", "%s launches a second VM", n.name)
		}
		n.tapq = n.tapq[:0]
		v := &qemu{n: n, id: a.Op, alive: true, lag: w.between(10*us, w.plan.lag)}
		n.qemu = v
		n.freed = true
		if !a.Incoming {
			if n.px.RoleName() == "secondary" { // left over from the previous copy on this host
				n.px.Do(nil, func(ctx context.Context, p *proxy.Proxy) error { return p.Mute(ctx) })
			}
			// begun checks that this host's image has all confirmed writes.
			w.begun(n, a.Chosen)
			w.incarnation++
			if w.incarnation > 1 {
				w.stats.Lost++
				w.vmLost()
			}
			v.formatDisk()
			v.boot()
		}
		return pair.QEMULaunched{Op: a.Op}
	})
}

// boot boots a new guest operating system.
func (v *qemu) boot() {
	w := v.n.w
	v.noted = false
	v.g = guest{incarnation: w.incarnation, tsBase: uint32(w.rng.Uint64()), tsAt: w.now, written: v.g.written}
	v.loaded = true
	for d := 200 * ms; d < 4*sec; d *= 2 { // the VM announces its address, as real ones do
		v.n.kernel(d, func() {
			if v.running() {
				v.n.fromVM(w.mem.copy(hello))
			}
		})
	}
}

var hello = frame.GratuitousARP([]byte("\x52\x54\x00\x00\x00\x0a"), [4]byte{192, 0, 2, vmHost})

// reset reboots the VM within the same QEMU. Its connections are gone once the other copy follows.
func (v *qemu) reset() {
	w := v.n.w
	w.incarnation++
	w.vmLost()
	v.boot()
	n := v.n
	n.tapq = n.tapq[:0]
	v.event(w.between(us, ms), func(id uint64, _ time.Time) pair.Event {
		return pair.GuestReset{QEMU: id, Reason: "host-qmp-system-reset"}
	})
}

// free ends COLO on this host. A secondary may find that the last checkpoint has arrived
// completely, and then reports that to its data path.
func (n *host) free(a pair.FreeQEMU) {
	w := n.w
	s := n.sess
	n.freed, n.freeing = false, true
	// With bad disks, half of the secondaries cannot write their overlays.
	n.unsynced = w.opt.BadDisks && w.faults && n.m.Role() == pair.Secondary && w.rnd(2) == 0
	if n.mustAwaitLoad() {
		w.stats.AwaitedLoads++
	}
	n.qemuLane.do(n.awaitLoad)
	n.onQEMU(3*ms, 40*ms, func() pair.Event {
		v := n.qemu
		if n.unsynced && v != nil && w.rnd(4) != 0 { // QEMU aborts when it cannot open its overlays
			v.kill(true)
		}
		hasFailed := v == nil || !v.alive || v.frozen || !v.loaded || n.mustAwaitLoad()
		if !hasFailed {
			at := n.wallTime()
			secondary := v.peer != nil && !v.primary
			v.free()
			// QEMU has loaded a checkpoint of which the data path has not learned yet.
			if secondary && s != nil && v.loads > s.told && w.opt.Mutation != LoadUntold {
				s.told = v.loads
				n.px.SecondaryStopped(at)
				n.px.SecondaryResumed(at)
			}
		}
		n.freed, n.freeing = !hasFailed, false
		for _, fn := range n.onFreed {
			fn()
		}
		n.onFreed = nil
		n.turnSoon()
		return pair.QEMUFreed{Op: a.Op, Err: errIf(hasFailed), Lost: v == nil || !v.alive || !v.loaded}
	})
}

// quietCOLO reports whether no checkpoint is under way that this secondary could still load.
func (n *host) quietCOLO(s *session) bool {
	v := n.qemu
	return v != nil && v.ckpt == nil && v.loads == s.told
}

// speak releases the VM's output without comparison, by whichever method fits the data path's
// present role.
func (n *host) speak(a pair.Speak) {
	w := n.w
	s := n.sess
	// isUntouched says that the takeover has failed before it changed the data path.
	isUntouched := false
	n.onPath(func(reply func(error)) {
		try := func() {
			if a.How == pair.TakeOver && n.unsynced && !n.freed {
				isUntouched = true
				reply(errors.New("QEMU on this host has not left COLO"))
				return
			}
			// Besides failing by chance, a takeover fails if QEMU is still in COLO, and could load
			// a checkpoint of which the data path does not know.
			if w.chance(30) || a.How == pair.TakeOver && s != nil && !n.freed && n.qemu != nil && !n.quietCOLO(s) {
				reply(errSim)
				return
			}
			// Clients give up the connections whose rewriting was lost with an earlier run of
			// colod.
			n.mend()
			n.emitting = n.px.RoleName() == "secondary"
			n.speaking = true
			// The secondary has all that both copies agreed on, and QEMU writes that into the
			// image.
			if n.emitting && !w.forced {
				n.image.has, n.image.behind, n.image.unfinished, n.image.unnamed = n.lastAgreed(), false, false, false
			}
			becomeUnprotected, promote := n.now((*proxy.Proxy).BecomeUnprotected), n.now((*proxy.Proxy).Promote)
			first := n.runUnprotected
			switch a.How {
			case pair.Released:
				first = becomeUnprotected
			case pair.TakeOver:
				first = promote
			}
			err := first()
			for _, f := range []func() error{becomeUnprotected, promote, n.runUnprotected} {
				if !isRole(err) {
					break
				}
				err = f()
			}
			n.speaking, n.emitting = false, false
			reply(err)
		}
		// A takeover that would fail in try waits for the FreeQEMU that is under way.
		if a.How == pair.TakeOver && s != nil && n.freeing && (n.unsynced || !n.quietCOLO(s)) {
			n.onFreed = append(n.onFreed, try)
			return
		}
		try()
	}, func(err string) pair.Event { return pair.Speaking{Op: a.Op, Err: err, IsUntouched: isUntouched} })
}

// now turns a method of the data path into a function that returns the method's result directly.
func (n *host) now(f func(*proxy.Proxy, context.Context) error) func() error {
	return func() (err error) {
		n.px.Do(func(e error) { err = e }, func(ctx context.Context, p *proxy.Proxy) error { return f(p, ctx) })
		return err
	}
}

// runUnprotected calls the data path's RunUnprotected. Before that, it restores the rewritten
// connections that an earlier run of colod has saved for this QEMU.
func (n *host) runUnprotected() error {
	if v := n.qemu; v != nil && v.adjusted != nil && n.role() == "idle" {
		err := n.now(func(p *proxy.Proxy, ctx context.Context) error {
			if err := p.RestoreAdjusted(ctx, v.adjusted); err != nil {
				n.w.fail("model", "%s: restore connections: %v", n.name, err)
			}
			return nil
		})()
		if err != nil {
			n.w.fail("model", "%s: restore connections: %v", n.name, err)
		}
	}
	return n.now((*proxy.Proxy).RunUnprotected)()
}

// connectPath joins the data paths of both hosts.
func (n *host) connectPath(a pair.Link) {
	w := n.w
	s := n.sess
	n.onPath(func(reply func(error)) {
		n.colod(w.between(200*us, 4*ms), func() {
			o := n.partnerHost()
			// The link needs the same living session on both hosts, and a connection between them.
			if s == nil || s.cut || s.name != a.Session || o == nil || !n.reachable(o) || o.sess == nil || o.sess.name != a.Session || o.sess.cut ||
				w.chance(20) {
				reply(errSim)
				return
			}
			if n.role() != "solo" {
				w.fail("model", "%s is to be the primary, and its path is %s", n.name, n.role())
			}
			p := newPipe(n, o, a.Session)
			n.linkSess, n.pipe = a.Session, p.end[0]
			os := o.sess
			o.onPath(func(reply func(error)) {
				if o.qemu == nil || !o.qemu.alive || os.cut || o.sess != os {
					p.end[1].link.Close()
					reply(errSim)
					return
				}
				for _, f := range w.flows {
					f.got[o.i] = f.got[o.i][:0]
				}
				o.linkSess, o.pipe = a.Session, p.end[1]
				o.px.Do(reply, func(ctx context.Context, px *proxy.Proxy) error {
					return px.StartSecondary(ctx, p.end[1].link, proxy.Session{Key: key(a.Session), TapFD: -1})
				})
			}, func(err string) pair.Event { return pair.Linked{Session: a.Session, Err: err} })
			n.px.Do(reply, func(ctx context.Context, px *proxy.Proxy) error {
				return px.StartPrimary(ctx, p.end[0].link, proxy.Session{Key: key(a.Session), TapFD: -1})
			})
		})
	}, func(err string) pair.Event { return pair.Linked{Session: a.Session, Err: err} })
}

func key(session string) (k [16]byte) {
	copy(k[:], session)
	return k
}

// hold makes both data paths hold everything, for as long as the session lives.
func (n *host) hold(a pair.Hold) {
	s := n.sess
	n.onPath(func(reply func(error)) {
		if s == nil || s.cut {
			reply(errSim)
			return
		}
		s.onCut = append(s.onCut, func() { reply(errSim) })
		n.colod(3*sec, func() { reply(errSim) })
		if s.relay, s.transfer = n.planCheckpoint(a), nil; s.relay.await != 0 {
			n.px.BeginEarly(a.N)
			// a segment of the link is lost, so the state overtakes a mark
			if w := n.w; n.pipe != nil && w.chance(4) {
				n.pipe.p.end[w.rnd(2)].out.put(w.between(ms, 80*ms), func() {})
			}
		}
		n.px.Do(reply, func(ctx context.Context, p *proxy.Proxy) error { return p.BeginCheckpoint(ctx, a.N) })
	}, func(err string) pair.Event { return pair.Held{N: a.N, Err: err} })
}

// copyVM makes the first copy of the VM into the other host's QEMU. The primary keeps running.
func (n *host) copyVM(a pair.Copy) {
	w := n.w
	s := n.sess
	n.qemuLane.do(func(done func()) {
		finish := func(err string) {
			done()
			n.step(pair.Copied{Session: a.Session, Err: err})
		}
		// ready returns the other host's QEMU if the copy can go on, else nil. Both hosts must be
		// in the same living session and reach each other. Both QEMUs must respond, and the other
		// one must still wait for the VM's state.
		ready := func() *qemu {
			if s == nil || s.cut || s.name != a.Session || s.with == nil {
				return nil
			}
			o := s.with
			if !n.reachable(o) || o.sess == nil || o.sess.name != s.name || o.sess.cut || o.qemu == nil || !o.qemu.alive || o.qemu.loaded || o.qemu.frozen ||
				n.qemu == nil || !n.qemu.alive || n.qemu.frozen || w.chance(20) {
				return nil
			}
			return o.qemu
		}
		n.colod(w.between(100*ms, 800*ms), func() {
			sec := ready()
			if sec == nil {
				finish("cannot copy")
				return
			}
			// The disk is copied first. The primary is paused only for the last part of the memory.
			n.copying(sec.n, s.name)
			v := n.qemu
			wasHalted := v.halted
			v.halt()
			v.copies = true
			n.colod(w.between(ms, 30*ms), func() {
				v.copies = false
				if ready() != sec || n.qemu != v {
					if !wasHalted && v.alive {
						v.resume()
					}
					finish("cannot copy")
					return
				}
				if c := s.with.sess; c != nil {
					c.told = 0
				}
				join(v, sec)
				n.copied(sec.n)
				sec.event(0, vmResumed)
				sec.wake()
				v.resume()
				n.colod(w.between(ms, 2*ms), func() { finish("") }) // after QEMU's RESUME event
			})
		})
	})
}

// trigger asks QEMU for a checkpoint.
func (n *host) trigger(a pair.Trigger) {
	w := n.w
	n.onQEMU(100*us, ms, func() pair.Event {
		v := n.qemu
		switch {
		case v == nil || !v.alive:
			return pair.Triggered{N: a.N, Err: "no VM"}
		// QEMU accepts the request, but begins no checkpoint.
		case v.frozen || w.chance(40):
		case v.peer == nil || v.broken:
			v.coloError()
		case n.sess != nil && n.sess.relay.early:
			v.checkpointEarly(n.sess.relay)
		default:
			v.checkpoint()
		}
		return pair.Triggered{N: a.N}
	})
}

// choose picks the first ready host for the secondary. Hosts that failed lately come last.
func (n *host) choose(a pair.Choose) {
	w := n.w
	n.colod(w.between(us, 5*ms), func() {
		ev := pair.Chosen{Op: a.Op}
		for _, p := range append(slices.DeleteFunc(slices.Clone(a.Ready), func(s string) bool { return slices.Contains(a.Last, s) }), a.Last...) {
			if slices.Contains(a.Ready, p) {
				ev.Peer, ev.Reason = p, "first of the pair's list that fits"
				break
			}
		}
		if ev.Peer == "" || w.chance(15) {
			ev.Peer, ev.Err = "", "no node fits"
		}
		n.step(ev)
	})
}

// fence switches a host off.
func (n *host) fence(a pair.Fence) {
	w := n.w
	n.colod(w.between(10*ms, sec), func() {
		o := w.byName(a.Host)
		if o == nil || o == n {
			w.fail("model", "%s fences %q", n.name, a.Host)
			return
		}
		if w.chance(4) {
			n.step(pair.FencedHost{Op: a.Op, Err: "no answer from the power switch"})
			return
		}
		o.crash()
		w.after(w.between(sec, 3*sec), o.boot)
		n.step(pair.FencedHost{Op: a.Op})
	})
}

// exit ends colod in order. An unprotected primary leaves its traffic to the kernel, unless
// connections remain that survived a takeover. Their table is on the disk then.
func (n *host) exit() {
	n.exited = true
	if v := n.qemu; v != nil && v.unsaved {
		v.adjusted, v.unsaved = v.saving, false
	}
	if n.m.State() == pair.Unprotected {
		n.tear()
		n.mend()
		n.px.Do(nil, func(ctx context.Context, p *proxy.Proxy) error { return p.RunUnprotected(ctx) })
		if n.px.Rewritten() == 0 {
			_ = n.dev.SetMode(netfilter.Pass)
		}
	}
	n.colod(ms, func() {
		if n.exited {
			n.die()
		}
	})
}

// powerOff lets the VM shut itself down. QEMU reports that before it exits.
func (n *host) powerOff() {
	v := n.qemu
	if v == nil || !v.running() {
		return
	}
	n.w.logf("%s: the guest powers off", n.name)
	id := v.id
	v.kill(false)
	n.colod(0, func() { n.step(pair.VMShutdown{QEMU: id, Planned: true, Reason: "guest-shutdown"}) })
	n.colod(n.w.between(us, ms), func() { n.step(pair.QEMUDied{QEMU: id, Reason: "exit 0"}) })
}

// vmLost lets clients give up their connections, because the VM state that they knew is gone,
// and no host has a copy.
func (w *world) vmLost() {
	for _, f := range w.flows {
		f.lost = true
	}
	for _, c := range w.clients {
		f := c.flow
		if f == nil {
			continue
		}
		w.after(w.between(ms, 2*sec), func() {
			if c.flow == f {
				c.finish()
			}
		})
	}
	w.logf("a new guest: number %d", w.incarnation)
}

// wishedStart is the ID of the request that completes a wish. A wish is a request to restart the
// VM. It is stored, and so outlives colod.
const wishedStart = 1 << 60

// startWished asks the pair machine to start the VM, if the stored wish says that the start is due.
func (n *host) startWished() {
	if n.isStartDue {
		n.post(pair.Ask{ID: wishedStart, Op: pair.OpStart, Wished: true})
	}
}
