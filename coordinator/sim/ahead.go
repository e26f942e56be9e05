package sim

import (
	"context"

	"colod/coordinator/pair"
	"colod/proxy"
)

// This file models checkpoints of which the primary runs ahead: its QEMU resumes before the
// secondary has loaded the state. The relay, through which colod passes QEMU's state stream,
// answers in the secondary's place. Until the secondary's true answer, a gate holds the primary's
// disk writes back.
//
// QEMU's COLO has two answers of the secondary: RECEIVED when it has the whole checkpoint, and
// LOADED when it has loaded it. Output is covered by a checkpoint if the primary sent it before
// that checkpoint.
//
// A value of opt.Mutation is a deliberate fault that the simulation's checks have to find, such
// as NoGate or CoverAtResume. To read the correct protocol, assume that no mutation is set.
// n.kernel runs a function after a delay unless the host has no power, and n.colod does so within
// the present run of colod.

// relayPlan is how the primary's relay handles the next checkpoint.
type relayPlan struct {
	early bool   // the relay answers QEMU's request for a checkpoint itself
	await uint64 // the checkpoint whose beginning the secondary's relay waits for; 0: none
	ahead bool   // the relay also answers RECEIVED and LOADED itself
}

// transfer is what the primary's colod knows of a checkpoint of which its QEMU runs ahead.
type transfer struct {
	received, loaded bool   // the secondary's true answers
	broken           bool   // the relay has ended before LOADED
	wake             func() // called after each change
}

// planCheckpoint chooses as the driver does. Now and then it is wrong about whether the epoch is
// buffered, as the driver may be. In a buffered epoch, output is not compared but waits for the
// checkpoint, so the secondary's relay need not wait for its data path.
func (n *host) planCheckpoint(a pair.Hold) relayPlan {
	w := n.w
	p := relayPlan{early: true, await: a.N, ahead: w.rnd(4) != 0}
	if wrong := w.rnd(8) == 0; n.buffers != wrong {
		p.await = 0
	}
	return p
}

// runAhead models QEMU's VMSTATE_SEND: the relay shuts the gate for disk writes, and QEMU resumes
// when its state is in the relay's buffer.
func (v *qemu) runAhead(c *ckpt) {
	w := v.n.w
	w.stats.Ahead++
	c.transfer = &transfer{wake: func() {}}
	v.sending, v.n.sess.transfer = c, c.transfer
	v.disk.gated = w.opt.Mutation != NoGate
	var resume func()
	resume = func() {
		switch {
		case !v.alive || v.ckpt != c || v.broken:
		case v.frozen:
			v.n.kernel(20*ms, resume)
		default:
			v.ckpt = nil
			v.resume()
		}
	}
	v.n.kernel(w.between(50*us, 3*ms), resume)
}

// answerRelay brings the secondary's RECEIVED, or its LOADED, to the relay of the primary v.
func (v *qemu) answerRelay(c *ckpt, loaded bool, d int64) {
	v.n.colod(d, func() {
		switch t := c.transfer; {
		case v.sending != c || v.broken:
		case !v.n.hears(v.peer.n):
			v.answerRelay(c, loaded, 20*ms)
		default:
			t.received, t.loaded = true, loaded
			if loaded {
				v.sending = nil
			}
			if loaded || v.n.w.opt.Mutation == GateOpensEarly {
				v.openGate()
			}
			t.wake()
		}
	})
}

// breakRelay ends the streams on this side. Writes at the gate are never sent.
func (v *qemu) breakRelay() {
	c := v.sending
	if c != nil && v.n.w.opt.Mutation == GateOpensAtCut {
		v.openGate()
	}
	v.broken, v.sending = true, nil
	if c != nil {
		c.transfer.broken = true
		v.n.colod(0, func() { c.transfer.wake() })
	}
	if c == nil || v.ckpt != nil { // a QEMU that runs ahead does not read its stream
		v.coloError()
	}
}

// coverAhead releases the covered output at the secondary's true RECEIVED, and reports to the pair
// machine at LOADED.
func (n *host) coverAhead(a pair.Cover, s *session) {
	w, t := n.w, s.transfer
	var isEndAsked, covered bool
	var err error
	t.wake = func() {
		switch {
		// The secondary has the checkpoint, so the data path may end it and release its output.
		case !isEndAsked && !s.cut && (t.received || w.opt.Mutation == CoverAtResume):
			isEndAsked = true
			if w.opt.Mutation == CoverUntilReceived {
				a.At = n.wallTime()
			}
			n.px.Do(func(e error) { covered, err = true, e; t.wake() },
				func(ctx context.Context, p *proxy.Proxy) error { return p.EndCheckpoint(ctx, a.N, a.At) })
			n.turnSoon()
			t.wake()
		case s.cut || t.broken || err != nil:
			t.wake = func() {}
			n.post(pair.Covered{N: a.N, Err: errSim.Error()})
		case covered && t.loaded:
			t.wake = func() {}
			w.stats.Checkpoints++
			n.post(pair.Covered{N: a.N})
		}
	}
	t.wake()
}

// isLoading reports whether v is a secondary between RECEIVED and LOADED.
func (v *qemu) isLoading() bool {
	return v != nil && v.alive && !v.primary && v.ckpt != nil && v.ckpt.received && !v.ckpt.done
}

// mustAwaitLoad reports whether it is too early for a takeover to touch the overlays.
func (n *host) mustAwaitLoad() bool {
	m := n.w.opt.Mutation
	return n.qemu.isLoading() && m != OldOverlays && m != OldState
}

// awaitLoad is the first step of FreeQEMU: it waits until the received checkpoint is loaded. It
// gives up on a QEMU that hangs, and FreeQEMU fails then.
func (n *host) awaitLoad(done func()) {
	if n.mustAwaitLoad() && !n.qemu.frozen {
		n.colod(2*ms, func() { n.awaitLoad(done) })
		return
	}
	done()
}

// findSuccessor returns the guest's state from which a takeover by this secondary would continue.
func (v *qemu) findSuccessor() *guest {
	if v.isLoading() {
		return &v.ckpt.state
	}
	return &v.g
}
