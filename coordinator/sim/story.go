package sim

import (
	"math/rand/v2"
	"strings"

	"colod/coordinator/pair"
	"colod/netfilter"
)

// This file has the course of a story, which is one run of the simulation. A plan is drawn from the
// seed, the hosts start, and faults come. Then follows peace: all faults end, and a simulated
// operator does what colod leaves to people.
//
// w.opt has the Options with which a test adds kinds of trouble. With SetBack, hosts and the
// witness are restored from backups or replaced, and the story has a course and an operator of its
// own (tellSetBack, sortOut). While w.faults is set, single operations may also fail at random.

// plan is what a story's world is like; it follows from the seed.
type plan struct {
	hosts      int
	clients    int
	volatile   bool // the two copies' answers differ now and then
	cuts       bool // the two copies cut their segments differently
	timestamps bool
	partial    bool  // checksums are left to devices
	lossy      bool  // the clients' network loses, repeats and reorders
	grams      bool  // clients also send datagrams
	pingPong   bool  // a heartbeat counts only if its answer comes
	cutsPipe   bool  // the data paths' link to a lost host is cut
	fencing    int   // 0: none, 1: wanted, 2: required
	buffered   bool  // buffered epochs, in which only checkpoints release output, come and go
	steps      bool  // wall clocks are set now and then
	load       int64 // longest time that a secondary takes to load a checkpoint
	lan        int64 // a frame takes one to two times this on the clients' network
	wire       int64 // largest random delay on the link between the data paths
	lag        int64 // bound of each guest's delay in reading and answering
	idle       int64 // longest time without a checkpoint
	pause      int64 // largest time that a client thinks
	faults     int   // how many faults the story has
}

func makePlan(r *rand.Rand, busy bool) plan {
	b := r.Uint64()
	bit := func() bool { b >>= 1; return b&1 != 0 }
	p := plan{hosts: 2, clients: 1 + r.IntN(2)*r.IntN(3), volatile: bit(), cuts: bit(), timestamps: bit(), partial: bit(), lossy: bit(), grams: bit(),
		pingPong: bit(), cutsPipe: bit(), steps: bit(), load: 20 * ms}
	if r.IntN(3) == 0 {
		p.hosts = 3
	}
	if r.IntN(8) == 0 {
		p.fencing = 1 + r.IntN(2)
	}
	if p.buffered = r.IntN(6) == 0; p.buffered {
		p.idle = 50*ms + r.Int64N(300*ms)
	} else {
		p.idle = sec + r.Int64N(4*sec)
	}
	p.lan = 20*us + r.Int64N(2*ms)
	p.wire = 20*us + r.Int64N(ms)
	p.lag = 50*us + r.Int64N(2*ms)
	p.pause = 5*ms + r.Int64N(80*ms)
	if r.IntN(16) != 0 && !busy {
		p.pause = 200*ms + r.Int64N(1500*ms)
	}
	p.faults = r.IntN(9)
	return p
}

// think returns how long a client waits before its next request.
func (p *plan) think(w *world) int64 { return ms + w.rng.Int64N(p.pause) }

// begin makes the hosts and clients of the plan.
func (w *world) begin() {
	// With Deaf, QEMU drops undelivered frames when it pauses for a checkpoint, so such a story
	// needs many checkpoints.
	if w.opt.Deaf {
		w.plan.idle = 10 * ms // nothing is thrown away but at checkpoints
	}
	for i := range w.plan.hosts {
		w.hosts = append(w.hosts, &host{w: w, i: i, name: string(rune('a' + i)), powered: true, rate: 1024 + w.rng.Int64N(21) - 10, mode: netfilter.Mute, told: make([]bool, 1),
			image: image{strange: i > 0}})
	}
	for i := range w.plan.clients {
		c := &client{w: w, i: i}
		w.clients = append(w.clients, c)
		w.after(w.between(0, 2*sec), c.talk)
		if w.plan.grams {
			w.after(w.between(0, 2*sec), c.datagrams)
		}
	}
}

// tell runs a whole story: the hosts start, clients send requests, and faults come. Then follows
// peace, in which the VM must become protected again.
func (w *world) tell() {
	w.begin()
	for _, n := range w.hosts {
		w.after(w.between(0, sec), n.start)
	}
	if w.opt.SetBack {
		w.tellSetBack()
		return
	}
	w.faults = w.rnd(4) != 0
	w.run(w.between(0, 4*sec), nil)
	for i := range w.plan.faults {
		if w.opt.Cables {
			w.pull(w.hosts[w.rnd(len(w.hosts))], w.between(500*ms, 30*sec))
		}
		if w.opt.Crashes {
			w.crashGuest()
		}
		if w.opt.Crashes && w.rnd(2) == 0 {
			// Nothing else is wrong.
		} else if w.opt.Power && w.rnd(2) == 0 {
			w.powerCut()
		} else if w.opt.Skip>>i&1 == 0 {
			w.fault()
		}
		gap := 2500 * ms
		if w.rnd(3) == 0 {
			gap = 60 * ms // in the middle of the reaction to the fault
		}
		w.run(w.now+w.between(0, gap), nil)
	}
	if n := w.byName(w.arb.rec.Primary); w.opt.BadDisks && !w.opt.Power && n != nil {
		w.strike("kill vm", n, 0) // a winner gives way only after several starts, which take time
		w.run(w.now+5*sec, nil)
	}
	w.peace()
}

// isProtected reports whether exactly one host is a protected primary, another one is its
// secondary, and any third host is ready.
func (w *world) isProtected() bool {
	primaries, secondaries := 0, 0
	for _, n := range w.hosts {
		if !n.up || n.exited || n.m.Paused() || n.qemu != nil && n.qemu.alive && n.qemu.g.crashed {
			return false
		}
		switch {
		case n.m.State() != pair.Protected:
			if n.m.State() != pair.Ready {
				return false
			}
		case n.m.Role() == pair.Primary:
			primaries++
		case n.m.Role() == pair.Secondary:
			secondaries++
		}
	}
	return primaries == 1 && secondaries == 1
}

// peace ends all faults, and starts again what they have ended. Within bounded time, the VM must be
// protected and every client served.
func (w *world) peace() {
	w.faults = false
	w.run(max(w.now, w.mendedAt)+100*ms, nil)
	w.logf("peace")
	for i := range w.cut {
		w.cut[i] = [maxHosts]bool{}
	}
	w.arb.down, w.arb.cut = 0, [maxHosts]bool{}
	for _, n := range w.hosts {
		if v := n.qemu; v != nil && v.frozen {
			v.frozen = false
			v.wake()
		}
		n.unpause()
		n.wakeColod()
		if n.exited {
			n.die()
		}
		n.boot()
		n.start()
	}
	w.links()
	// An operator starts what was ended on purpose, and resumes what was paused.
	end := w.now + 180*sec
	next := w.now + 2*sec
	if !w.run(end, func() bool {
		if w.now >= next {
			next = w.now + 2*sec
			w.after(0, w.operator)
			// After 30 s without protection, the operator may also force a start.
			if w.now > end-150*sec && !w.opt.SetBack {
				w.after(0, w.decide)
			}
		}
		return w.isProtected()
	}) {
		w.fail("progress", "not protected again three minutes after the last fault: %s", w.states())
	}
	// The VM may have continued from an old state. Clients give their connections up, and all
	// checks apply again.
	if w.forced || w.past.doubtful {
		w.forced, w.past.doubtful = false, false
		w.vmLost()
	}
	// Every client gets an answer.
	want := make([]int, len(w.clients))
	for i, c := range w.clients {
		want[i] = c.served + 1
	}
	for _, c := range w.clients {
		if c.flow == nil {
			c.talk()
		}
	}
	served := func() bool {
		for i, c := range w.clients {
			if c.served < want[i] {
				return false
			}
		}
		return true
	}
	if !w.run(w.now+120*sec, served) {
		for i, c := range w.clients {
			if c.served < want[i] {
				w.fail("progress", "client %d is not served two minutes after the last fault: %s; %s", i, c.say(), w.states())
			}
		}
	}
}

// continueKept is an operator's decision about a VM that was handed over to a host which was then
// lost. If clients got output from that host, the VM starts there. Otherwise the old primary
// continues.
func (w *world) continueKept() {
	for _, n := range w.hosts {
		if !n.keeps() {
			continue
		}
		// w.alone is the host that last released output without comparison.
		if to := w.byName(n.m.Record().Primary); w.alone == to {
			w.ask(to, pair.Ask{ID: 95, Op: pair.OpStart, Force: true})
			continue
		}
		w.stats.Continued++
		w.ask(n, pair.Ask{ID: 95, Op: pair.OpForce})
	}
}

// keeps reports whether this host still has the QEMU of a VM that it handed over to a host which is
// not known to run the VM. Any other QEMU that the newest record does not name is older than what
// clients have seen.
func (n *host) keeps() bool {
	if !n.up || n.m.State() != pair.Idle || !n.m.HasQEMU() {
		return false
	}
	r := n.m.Record()
	return r.Primary != n.name && strings.HasPrefix(r.Reason, n.name+" hands over: ")
}

// operator does by hand what colod does not do automatically.
func (w *world) operator() {
	if w.opt.SetBack {
		w.sortOut()
		return
	}
	w.continueKept()
	w.chooseRunning()
	first := w.rnd(len(w.hosts))
	for i := range w.hosts {
		n := w.hosts[(first+i)%len(w.hosts)]
		if !n.up || n.exited {
			continue
		}
		if on, _ := n.m.Maintenance(); on {
			n.step(pair.Ask{ID: 98, Op: pair.OpMaintenance})
		}
		// The primary's guest has crashed, and colod has not rebooted it within 20 s.
		if v := n.qemu; v != nil && v.alive && v.g.crashed && n.m.Role() == pair.Primary && w.now > w.crashedAt+20*sec {
			// That counts against colod, unless colod has given up because the guest crashed too
			// often, or could not know of the crash.
			if n.m.Halted() == "" && !v.unseen {
				w.stats.Rebooted++
			}
			n.step(pair.Ask{ID: 96, Op: pair.OpReboot})
		}
		if n.m.Paused() && w.pausedOnPurpose {
			n.step(pair.Ask{ID: 97, Op: pair.OpCont})
		}
		// If the VM runs without colod on some host, only that host may bring it back, by an
		// adoption.
		if l := w.loose(); l != nil && l != n {
			continue
		}
		// A stopped VM is started from a disk that has all writes up to w.answer, the newest answer
		// that clients have. After a forced takeover any complete disk will do. The start is forced
		// if the host has noted that the VM continued without it.
		if i := &n.image; n.m.State() == pair.Stopped && (i.holdsAllUpTo(w.answer) || w.forced && !i.unfinished) {
			n.bring(pair.Ask{ID: 99, On: true, Force: i.behind})
			return
		}
	}
}
