package sim

import (
	"fmt"
	"time"

	"colod/coordinator/pair"
)

// This file causes the faults of a story, and repairs each after a while. w.mendedAt is when the
// last of them is over. w.links lets the hosts notice that they have lost or regained each other.
//
// A story is one run of the simulation, in which everything follows from one seed. The world w
// holds the simulated hosts, the witness (w.arb) and the simulated time, in ns. n.m is the real
// pair machine of host n, and n.step gives it an event. w.after schedules a function, and n.colod
// schedules one that is dropped if the present run of colod ends first.
//
// Faults also set flags that relax the checks. For example, w.forced says that an operator has
// forced a takeover without the ownership record, which switches several checks off (check.go).

// faults are what may happen in a story: something goes wrong, or an operator asks for something. A
// fault that is listed twice comes twice as often. strike has the effect of each. In the names,
// "vm" is a QEMU process, "node" a host, and "arbiter" the witness.
var faults = []string{
	"kill vm", "kill vm", "kill colod", "kill colod", "kill node", "kill node", "partition", "partition", "half a partition", "isolation", "own arbiter away",
	"arbiter away", "standstill", "standstill", "colod stands still", "freeze", "hang", "net link", "state stream", "ctl link", "clock", "false alarm", "failover",
	"switchover", "switchover", "migrate", "power off", "stop", "delete", "pause", "reboot", "maintenance", "quit", "protect", "checkpoint", "deaf secondary",
	"foreign migration", "arbiter and node away", "arbiter and node away", "standstill and failover", "host ends", "save memory",
}

// fault makes one thing happen at any moment.
func (w *world) fault() {
	n := w.hosts[w.rnd(len(w.hosts))]
	duration := w.between(5*ms, 4*sec)
	w.anyMoment()
	// In one story of five, the operator sometimes releases the VM from colod.
	if w.seed%5 == 0 && w.rnd(4) == 0 {
		w.stats.Faults++
		w.release(duration)
		return
	}
	w.strike(faults[w.rnd(len(faults))], n, duration)
}

// anyMoment may begin a checkpoint, and lets up to 60 ms pass: what follows comes at any moment of
// it.
func (w *world) anyMoment() {
	if w.rnd(2) == 0 {
		for _, n := range w.hosts {
			if n.awake() {
				n.step(pair.Diverged{Reason: "payload"})
			}
		}
		w.run(w.now+w.between(0, 60*ms), nil)
	}
}

// strike causes a fault at n, and repairs it after duration ns. A fault that needs a second host
// uses a random one, o. Any kind without a case of its own is an operation that an operator asks of
// n.
func (w *world) strike(kind string, n *host, duration int64) {
	o := w.hosts[(n.i+1+w.rnd(w.plan.hosts-1))%w.plan.hosts]
	w.stats.Faults++
	w.mendedAt = max(w.mendedAt, w.now+duration)
	w.logf("FAULT: %s at %s, with %s, for %v", kind, n.name, o.name, time.Duration(duration))
	ask := func(a pair.Ask) { w.ask(n, a) }
	switch kind {
	case "none":
	case "kill vm":
		if n.qemu != nil {
			n.qemu.kill(n.up)
		}
	case "kill colod":
		n.die()
		w.after(duration, n.start)
	case "kill node":
		n.crash()
		w.after(duration, n.boot)
	case "partition":
		w.part(n, o, true, true, duration)
	case "half a partition":
		w.part(n, o, true, false, duration)
	case "isolation":
		for _, x := range w.hosts {
			if x != n {
				w.part(n, x, true, true, duration)
			}
		}
		fallthrough
	case "own arbiter away":
		w.arb.cut[n.i] = true
		w.after(duration, func() { w.arb.cut[n.i] = false })
	case "arbiter away":
		w.arb.down = w.now + duration
	case "standstill": // the whole host is paused
		n.pause(duration)
	case "colod stands still":
		if n.up && !n.asleep {
			n.asleep = true
			run := n.run
			w.links()
			w.after(duration, func() {
				if n.run == run {
					n.wakeColod()
				}
			})
		}
	case "freeze": // QEMU hangs
		n.freeze(duration, w.rnd(2) == 0)
	case "hang": // QEMU is only reported as hung
		if v := n.qemu; v != nil && v.alive && v.loaded && n.awake() {
			n.step(pair.QEMUHung{QEMU: v.id, Reason: "simulated", Slow: w.rnd(2) == 0, Disk: w.rnd(4) == 0})
		}
	case "net link": // between the data paths
		if e := n.pipe; e != nil {
			e.p.cut()
		}
	case "state stream": // between the QEMUs
		if v := n.qemu; v != nil {
			v.breakColo()
		}
	case "ctl link": // between the pair machines
		w.ctlBreak(n.i, o.i)
	case "clock":
		d := w.between(-3*sec, 3*sec)
		w.clockSet = w.clockSet || w.plan.steps
		switch {
		case !w.plan.steps:
		case w.rnd(2) == 0:
			n.offset += d
		default:
			n.setClock = d // right after its QEMU resumes the next time
		}
	case "false alarm": // n declares o lost without a reason
		if n.peers[o.i].up && n.awake() {
			n.lose(o)
		}
	case "migrate":
		ask(pair.Ask{ID: 1, Op: pair.OpMigrate, Target: o.name, Role: pair.Role(w.rnd(3))})
	case "power off":
		n.powerOff()
		w.after(duration, func() { ask(pair.Ask{ID: 2, Op: pair.OpStart}) })
	case "stop", "delete":
		ask(pair.Ask{ID: 1, Op: pair.Op(kind), Grace: time.Duration(w.rnd(2)) * time.Second})
		w.mendedAt = max(w.mendedAt, w.now+2*sec)
		w.after(duration, func() { ask(pair.Ask{ID: 2, Op: pair.OpStart}) })
	case "pause":
		w.pausedOnPurpose = true
		ask(pair.Ask{ID: 1, Op: pair.OpPause})
		w.after(duration, func() {
			for _, x := range w.hosts {
				w.ask(x, pair.Ask{ID: 2, Op: pair.OpCont})
			}
		})
	case "maintenance":
		ask(pair.Ask{ID: 1, Op: pair.OpMaintenance, On: true, Why: "work"})
		w.after(duration, func() { ask(pair.Ask{ID: 2, Op: pair.OpMaintenance}) })
	case "quit":
		n.quit(duration)
	case "host ends":
		ask(pair.Ask{ID: 1, Op: pair.OpHandover, Grace: time.Second, Within: 10 * time.Second})
		w.mendedAt = max(w.mendedAt, w.now+duration+20*sec)
		w.after(duration+10*sec, n.endHost)
		w.after(duration+20*sec, n.boot)
	case "deaf secondary": // the secondary is reported to send no output any more
		if n.awake() {
			n.step(pair.SecondaryDeaf{Reason: "simulated"})
		}
	case "foreign migration":
		w.migration(n, duration)
	case "save memory":
		w.saveMemory(n, duration)
	case "arbiter and node away":
		w.arb.down = w.now + duration
		o.crash()
		w.after(duration, o.boot)
		if w.rnd(2) == 0 { // an operator sees that o has no power, and forces n to take over
			w.after(duration/2, func() {
				if !o.powered && n.awake() && w.off(n) && n.m.State() == pair.Claiming {
					w.forced = true
					ask(pair.Ask{ID: 1, Op: pair.OpForce})
				}
			})
		}
	case "standstill and failover":
		n.pause(duration)
		w.ask(o, pair.Ask{ID: 1, Op: pair.OpFailover})
	default:
		ask(pair.Ask{ID: 1, Op: pair.Op(kind)})
	}
	w.links()
}

// quit stops colod in order, and starts it again later. If the test has set w.rest, the story fails
// unless colod has ended by then. Otherwise a colod that still runs is killed.
func (n *host) quit(later int64) {
	w := n.w
	if !n.awake() {
		return
	}
	n.step(pair.Quit{})
	run, rest := n.run, max(w.rest, 3*sec)
	w.mendedAt = max(w.mendedAt, w.now+later+rest)
	w.after(later+rest, func() {
		if w.rest > 0 && n.run == run && !n.exited {
			w.fail("progress", "colod of %s does not end: %s", n.name, w.states())
		}
		n.die()
		n.start()
	})
}

// freeze makes QEMU hang for d ns. If told is set, colod's supervision reports that every two
// seconds.
func (n *host) freeze(d int64, told bool) {
	v := n.qemu
	if v == nil || !v.alive {
		return
	}
	w := n.w
	v.frozen = true
	w.after(d, func() {
		v.frozen = false
		v.wake()
	})
	var tell func()
	tell = func() {
		if n.qemu == v && v.alive && v.frozen {
			n.step(pair.QEMUHung{QEMU: v.id, Reason: "simulated", Slow: true})
			n.colod(2*sec, tell)
		}
	}
	if told {
		n.colod(2*sec, tell)
	}
}

// pull unplugs a host's cable to the clients for d ns.
func (w *world) pull(n *host, d int64) {
	n.unplug(true)
	w.mendedAt = max(w.mendedAt, w.now+d)
	w.after(d, func() { n.unplug(false) })
}

func (n *host) unplug(out bool) {
	if n.w.opt.Trace && n.unplugged != out {
		n.w.logf("cable of %s to the clients is out: %t", n.name, out)
	}
	n.unplugged = out
	n.tellNetwork()
}

// tellNetwork reports the state of the cable to the pair machine.
func (n *host) tellNetwork() {
	ev := pair.Network{}
	if n.unplugged {
		ev = pair.Network{Lost: 1, Why: "lan0 has no carrier"}
	}
	n.post(ev)
}

// off reports whether no host but n has power.
func (w *world) off(n *host) bool {
	for _, o := range w.hosts {
		if o != n && o.powered {
			return false
		}
	}
	return true
}

// migration simulates a migration that another program starts over QMP, and that fails after d ns.
func (w *world) migration(n *host, d int64) {
	v := n.qemu
	if v == nil || !v.alive {
		return
	}
	tell := func(status string) {
		if n.qemu == v && v.alive {
			n.step(pair.QEMUMigration{QEMU: v.id, Status: status})
		}
	}
	n.colod(0, func() { tell("setup"); tell("active") })
	n.colod(d, func() { tell("failed") })
}

// saveMemory lets the VM run unprotected while its memory is saved for a snapshot.
func (w *world) saveMemory(n *host, d int64) {
	n.colod(0, func() {
		n.step(pair.Saving{On: true})
		n.step(pair.Ask{ID: 1, Op: pair.OpAlone})
	})
	n.colod(d, func() { n.step(pair.Saving{}) })
}

// ask gives an operator's request to a host.
func (w *world) ask(n *host, a pair.Ask) {
	w.overruled = w.overruled || a.Op == pair.OpForce || a.Op == pair.OpStart && a.Force
	w.logf("OPERATOR asks %s to %s %s", n.name, a.Op, a.Target)
	if n.awake() {
		n.step(a)
	}
}

// part cuts one or both directions between two hosts for d ns.
func (w *world) part(n, o *host, there, back bool, d int64) {
	w.cut[n.i][o.i] = w.cut[n.i][o.i] || there
	w.cut[o.i][n.i] = w.cut[o.i][n.i] || back
	w.links()
	w.after(d, func() {
		w.cut[n.i][o.i], w.cut[o.i][n.i] = false, false
		w.logf("%s and %s reach each other again", n.name, o.name)
		w.links()
	})
}

// pause stops the whole host for d ns. Afterwards it continues where it stopped.
func (n *host) pause(d int64) {
	if !n.powered || n.paused {
		return
	}
	n.paused = true
	n.w.links()
	n.w.after(d, n.unpause)
}

func (n *host) unpause() {
	if !n.paused {
		return
	}
	n.w.logf("%s goes on", n.name)
	n.paused = false
	n.catchUp()
	n.w.links()
}

func (n *host) wakeColod() {
	if !n.asleep {
		return
	}
	n.w.logf("colod of %s goes on", n.name)
	n.asleep = false
	n.catchUp()
	n.w.links()
}

// states describes the ownership record and the state of all hosts, for a failure's message.
func (w *world) states() string {
	s := fmt.Sprintf("record: %v", w.arb.rec)
	for _, n := range w.hosts {
		s += "; " + n.name + ": "
		switch {
		case !n.powered:
			s += "no power"
		case !n.up:
			s += "no colod"
		default:
			s += fmt.Sprintf("%v %v (%s), path %s %v", n.m.State(), n.m.Role(), n.m.Reason(), n.role(), n.mode)
			if v := n.qemu; v != nil && v.alive {
				s += fmt.Sprintf(", VM halted %t frozen %t", v.halted, v.frozen)
			}
		}
	}
	return s
}

// say describes the client's state, for a failure's message.
func (c *client) say() string {
	f := c.flow
	if f == nil {
		return "it has no connection"
	}
	return fmt.Sprintf("port %d open %t sent %d answered %d of %d; tcp %+v", f.port, f.open, f.sent, f.answered, f.requests, f.t)
}
