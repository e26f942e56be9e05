package proxy

import (
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/test/must"
)

// TestBufferedEpochs: output waits for the checkpoint that covers it, and the two hosts return to
// comparing with the next checkpoint.
func TestBufferedEpochs(t *testing.T) {
	p := newPair(t)
	p.knows(p.client, "eth0", p.mac, vmIP) // so that the VM's held output is only the responses to the requests below
	p.echoDatagrams()
	p.protect(0, 1)
	say, got, _ := p.talk(frame.KindUDP)
	say()
	must.Come(t, "an answer in lock-step", func() bool { return got() == 1 })
	p.proxy[0].SetBuffered(true)
	p.checkpoint(0, 1)
	before := p.proxy[0].Stats()
	for i := range 5 {
		held := p.proxy[0].Stats().Held
		say()
		must.Come(t, "the held answer", func() bool { return p.proxy[0].Stats().Held > held })
		if n := got(); n != 1+i {
			t.Fatalf("%d answers after %d checkpoints", n, i)
		}
		time.Sleep(unansweredAfter)
		p.checkpoint(0, 1)
		if c := p.lastCovered(); c.N != p.epoch || c.Frames == 0 || c.Bytes == 0 || c.Longest < unansweredAfter {
			t.Errorf("checkpoint %d says that it has let out %+v", p.epoch, c)
		}
		must.Come(t, "the answer", func() bool { return got() == 2+i })
	}
	after := p.proxy[0].Stats()
	if after.Agreed != before.Agreed || after.Covered < before.Covered+5 || after.Described != before.Described || after.Mirrored != before.Mirrored {
		t.Errorf("stats %+v, before %+v: want nothing compared, described or mirrored", after, before)
	}
	if after.Unanswered != before.Unanswered {
		t.Errorf("%d checkpoints count against a secondary that nobody listens to", after.Unanswered-before.Unanswered)
	}
	p.proxy[0].SetBuffered(false)
	p.checkpoint(0, 1)
	say()
	must.Come(t, "an answer in lock-step again", func() bool { return got() == 7 })
	if s := p.proxy[0].Stats(); s.Agreed <= after.Agreed {
		t.Errorf("nothing was agreed on after the return to lock-step: %+v", s)
	}
	// The loss of the primary in a buffered epoch: nothing of it was heard, so the client asks
	// again.
	p.proxy[0].SetBuffered(true)
	p.checkpoint(0, 1)
	held := p.proxy[0].Stats().Held
	say()
	must.Come(t, "the held answer", func() bool { return p.proxy[0].Stats().Held > held })
	p.must(p.proxy[0].Mute(p.ctx()))
	p.must(p.proxy[1].Promote(p.ctx()))
	for n := got(); got() == n; {
		say()
		time.Sleep(20 * time.Millisecond)
	}
}

// TestSilentCheckpoints: between two buffered epochs the data paths say nothing to each other. The
// way back to lock-step waits until the other one has seen the end of all checkpoints before.
func TestSilentCheckpoints(t *testing.T) {
	p := newPair(t)
	p.echoDatagrams()
	p.protect(0, 1)
	a, b := p.proxy[0], p.proxy[1]
	a.SetBuffered(true)
	p.checkpoint(0, 1)
	p.rest() // a checkpoint is silent only if the primary's host has learned that the previous one has ended
	begin := func() {
		p.epoch++
		p.must(a.BeginCheckpoint(p.ctx(), p.epoch))
		b.SecondaryStopped(time.Now())
	}
	end := func() {
		a.Stopped(p.epoch, time.Now())
		p.must(a.EndCheckpoint(p.ctx(), p.epoch, time.Now()))
	}
	before, said := a.Stats().LinkOut, b.Stats().LinkOut
	for range 3 {
		begin()
		b.SecondaryResumed(time.Now())
		end()
	}
	if out, back := a.Stats().LinkOut-before, b.Stats().LinkOut-said; out != 0 || back != 0 {
		t.Errorf("%d and %d bytes were sent for silent checkpoints", out, back)
	}
	begin()
	end() // before the other host's data path learns that its copy runs
	a.SetBuffered(false)
	p.epoch++
	begun := make(chan error, 1)
	go func() { begun <- a.BeginCheckpoint(p.ctx(), p.epoch) }()
	select {
	case err := <-begun:
		t.Fatalf("the other side is ready for a checkpoint before it has seen the end of the last one: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	b.SecondaryResumed(time.Now())
	p.must(<-begun)
	b.SecondaryStopped(time.Now())
	b.SecondaryResumed(time.Now())
	end()
	say, got, _ := p.talk(frame.KindUDP)
	say()
	must.Come(t, "an answer in lock-step", func() bool { return got() == 1 })
	if s := a.Stats(); s.Agreed == 0 {
		t.Errorf("nothing was agreed on: %+v", s)
	}
}

// lastCovered is what the last checkpoint told of the output that it has let out.
func (p *pair) lastCovered() (c Covered) {
	for _, e := range p.events[0].list() {
		if e, ok := e.(Covered); ok {
			c = e
		}
	}
	return c
}

// TestTalks: in each buffered epoch, the data path reports once that the VM has sent a frame, and
// once that it has received one.
func TestTalks(t *testing.T) {
	p := newPair(t)
	p.echoDatagrams()
	p.protect(0, 1)
	told := func() (sent, heard int) {
		for _, e := range p.events[0].list() {
			if ev, ok := e.(Talks); ok {
				sent += btoi(ev.Sent)
				heard += btoi(ev.Heard)
			}
		}
		return sent, heard
	}
	say, got, _ := p.talk(frame.KindUDP)
	say()
	must.Come(t, "an answer in lock-step", func() bool { return got() > 0 })
	if s, h := told(); s+h != 0 {
		t.Errorf("%d and %d events in lock-step", s, h)
	}
	p.proxy[0].SetBuffered(true)
	p.checkpoint(0, 1)
	for epoch := 1; epoch < 4; epoch++ {
		for range 3 {
			held := p.proxy[0].Stats().Held
			say()
			must.Come(t, "the held answer", func() bool { return p.proxy[0].Stats().Held > held })
		}
		if s, h := told(); s != epoch || h != epoch {
			t.Fatalf("epoch %d: told %d times of output and %d times of input", epoch, s, h)
		}
		p.rest()
		p.checkpoint(0, 1)
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
