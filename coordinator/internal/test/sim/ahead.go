package sim

import (
	"context"
	"slices"

	"colod/coordinator/pair"
	"colod/proxy"
)

// relayPlan is how the primary's relay handles the next checkpoint.
type relayPlan struct {
	early bool   // it gives QEMU the reply itself
	await uint64 // the checkpoint whose beginning the secondary's relay waits for; 0: none
	ahead bool   // it gives QEMU RECEIVED and LOADED too
}

// transfer is what the primary's colod knows of a checkpoint of which its VM runs ahead.
type transfer struct {
	received, loaded bool   // the secondary's true answers
	broken           bool   // the relay has ended before LOADED
	wake             func() // called after each change
}

// planCheckpoint makes the driver's choices. Its belief that the epoch is buffered may be wrong.
func (n *node) planCheckpoint(a pair.Hold) relayPlan {
	w := n.w
	if w.plan.oldRelay {
		if slices.ContainsFunc(a.Reasons, proxy.IsDifference) {
			return relayPlan{early: true, await: a.N}
		}
		return relayPlan{}
	}
	p := relayPlan{early: true, await: a.N, ahead: w.rnd(4) != 0}
	if wrong := w.rnd(8) == 0; n.buffers != wrong {
		p.await = 0
	}
	return p
}

// runAhead is QEMU's VMSTATE_SEND: the relay shuts the gate, and QEMU resumes when its state is in
// the buffer.
func (v *vm) runAhead(c *ckpt) {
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
func (v *vm) answerRelay(c *ckpt, loaded bool, d int64) {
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
func (v *vm) breakRelay() {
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

// coverAhead releases the covered output at the true RECEIVED, and tells the machine at LOADED.
func (n *node) coverAhead(a pair.Cover, s *session) {
	w, t := n.w, s.transfer
	var asked, covered bool
	var err error
	t.wake = func() {
		switch {
		case !asked && !s.cut && (t.received || w.opt.Mutation == CoverAtResume):
			asked = true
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
func (v *vm) isLoading() bool {
	return v != nil && v.alive && !v.primary && v.ckpt != nil && v.ckpt.received && !v.ckpt.done
}

// mustAwaitLoad reports whether it is too early for a takeover to touch the overlays.
func (n *node) mustAwaitLoad() bool {
	m := n.w.opt.Mutation
	return n.vm.isLoading() && m != OldOverlays && m != OldState
}

// awaitLoad is the first step of FreeVM. It gives up on a QEMU that hangs, and FreeVM fails then.
func (n *node) awaitLoad(done func()) {
	if n.mustAwaitLoad() && !n.vm.frozen {
		n.colod(2*ms, func() { n.awaitLoad(done) })
		return
	}
	done()
}

// findSuccessor returns the guest from which a takeover by this secondary would continue.
func (v *vm) findSuccessor() *guest {
	if v.isLoading() {
		return &v.ckpt.state
	}
	return &v.g
}
