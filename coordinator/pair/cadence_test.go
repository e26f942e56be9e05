package pair

import (
	"testing"
	"time"
)

// TestTalksBringCheckpointsForward: in epoch mode, a checkpoint follows the VM's output at once if
// the last checkpoint is an interval ago. It follows the VM's input within an interval. A quiet VM
// is left alone for longer.
func TestTalksBringCheckpointsForward(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		at   time.Duration // after the last checkpoint
		ev   Talks
		want time.Duration
	}{
		{"quiet", 0, Talks{}, 1000 * ms},
		{"output at once", 5 * ms, Talks{Sent: true}, 25 * ms},
		{"output after a while", 300 * ms, Talks{Sent: true}, 300 * ms},
		{"input after a while", 300 * ms, Talks{Heard: true}, 325 * ms},
		{"input shortly before the next one", 990 * ms, Talks{Heard: true}, 1000 * ms},
	} {
		m := New(Config{VM: "g", Self: "a"})
		m.SetIntervals(1000*ms, 25*ms)
		m.clock.now = time.Hour
		m.ckpt.scheduleNext()
		m.clock.now += c.at
		m.ckpt.noteTraffic(c.ev)
		if got := m.clock.deadlines[timerIdle] - time.Hour; got != c.want {
			t.Errorf("%s: the next checkpoint comes after %v, want %v", c.name, got, c.want)
		}
		// Lockstep has no such interval.
		m.SetIntervals(1000*ms, 0)
		m.ckpt.scheduleNext()
		at := m.clock.deadlines[timerIdle]
		m.ckpt.noteTraffic(c.ev)
		if m.clock.deadlines[timerIdle] != at {
			t.Errorf("%s: moved in lock-step", c.name)
		}
	}
	// Traffic during a checkpoint counts after that checkpoint.
	m := New(Config{VM: "g", Self: "a"})
	m.clock.now = time.Hour
	m.SetIntervals(1000*ms, 25*ms)
	m.ckpt.noteTraffic(Talks{Sent: true})
	m.ckpt.scheduleNext()
	if got := m.clock.deadlines[timerIdle] - time.Hour; got != 25*ms {
		t.Errorf("output during a checkpoint: the next one comes after %v", got)
	}
}

// TestDueCheckpointsWaitForAMoment: in lockstep, a checkpoint that nobody asks for waits until no
// client waits for the VM, for a while. No other checkpoint waits.
func TestDueCheckpointsWaitForAMoment(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name          string
		idle, talking time.Duration
		at            time.Duration // of the event, after the last checkpoint
		ev            Event
		want          time.Duration // when the next checkpoint begins
	}{
		{"clients always wait", 2000 * ms, 0, 0, nil, 2200 * ms},
		{"clients always wait, and checkpoints are rare", time.Hour, 0, 0, nil, time.Hour + time.Second},
		{"a moment", 2000 * ms, 0, 2030 * ms, Moment{}, 2030 * ms},
		{"a moment of the last time", 2000 * ms, 0, 1000 * ms, Moment{}, 2200 * ms},
		{"a difference meanwhile", 2000 * ms, 0, 2010 * ms, Diverged{Reason: "payload"}, 2010 * ms},
		{"an operator's wish meanwhile", 2000 * ms, 0, 2010 * ms, Ask{ID: 1, Op: OpCheckpoint}, 2010 * ms},
		{"an epoch", 1000 * ms, 25 * ms, 0, nil, 1000 * ms},
		{"much changed memory", 2000 * ms, 0, 300 * ms, MemoryChanged{}, 300 * ms},
		{"an epoch with output", 1000 * ms, 25 * ms, 10 * ms, Talks{Sent: true}, 25 * ms},
	} {
		m := New(Config{VM: "g", Self: "a", Strict: true})
		m.state, m.role, m.qemu.id, m.clock.now = Protected, Primary, 1, time.Hour
		m.SetIntervals(c.idle, c.talking)
		m.ckpt.scheduleNext()
		begun := time.Duration(0)
		step := func(at time.Duration, ev Event) {
			for _, a := range m.Step(ev) {
				if _, ok := a.(Hold); ok && begun == 0 {
					begun = at
				}
			}
		}
		for at := time.Duration(0); begun == 0 && at < 2*time.Hour; {
			next := m.Deadline() - time.Hour
			if c.ev != nil && c.at <= next {
				next = c.at
			}
			at = next
			step(at, Tick{Now: time.Hour + at})
			if c.ev != nil && at == c.at {
				step(at, c.ev)
				c.ev = nil
			}
		}
		if begun != c.want {
			t.Errorf("%s: the next checkpoint begins after %v, want %v", c.name, begun, c.want)
		}
	}
}

// TestBackgroundCheckpointsDoNotQueue: a checkpoint that is under way does the work of one that
// would become due meanwhile. The next interval counts from its end.
func TestBackgroundCheckpointsDoNotQueue(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name    string
		talking time.Duration
		at      time.Duration // when the checkpoint begins; one is due after 300 ms
		cause   Event
		during  Event
	}{
		{"the wait for a moment ends", 0, 310 * ms, Moment{}, nil},
		{"a moment comes", 0, 310 * ms, Diverged{Reason: "payload"}, Moment{}},
		{"the interval ends", 0, 290 * ms, Diverged{Reason: "payload"}, nil},
		{"the interval ends after much changed memory", 0, 290 * ms, MemoryChanged{}, nil},
		{"much changed memory", 0, 100 * ms, Diverged{Reason: "payload"}, MemoryChanged{}},
		{"output in epochs", 25 * ms, 100 * ms, MemoryChanged{}, Talks{Sent: true}},
	} {
		m := New(Config{VM: "g", Self: "a", Strict: true})
		m.state, m.role, m.qemu.id, m.clock.now = Protected, Primary, 1, time.Hour
		m.SetIntervals(300*ms, c.talking)
		m.ckpt.scheduleNext()
		begun := 0
		step := func(ev Event) {
			for _, a := range m.Step(ev) {
				if _, ok := a.(Hold); ok {
					begun++
				}
			}
		}
		advance := func(to time.Duration) {
			for m.clock.now < time.Hour+to {
				step(Tick{Now: m.clock.now + ms})
			}
		}
		advance(c.at)
		step(c.cause)
		step(Held{N: m.ckpt.n})
		step(VMStopped{QEMU: 1})
		if c.during != nil {
			step(c.during)
		}
		advance(c.at + 60*ms)
		step(VMResumed{QEMU: 1})
		step(Covered{N: m.ckpt.n})
		advance(c.at + 80*ms)
		if begun != 1 {
			t.Errorf("%s during a checkpoint: %d checkpoints, want 1", c.name, begun)
		}
		if advance(c.at + 400*ms); begun != 2 {
			t.Errorf("%s during a checkpoint: %d checkpoints after another interval, want 2", c.name, begun)
		}
	}
}

// A checkpoint that is due waits for as long as the driver reports a slow disk, and no longer.
func TestCheckpointWaitsForASlowDisk(t *testing.T) {
	s := newStory(t)
	s.play("config a IdleInterval=10s", "protected", "hold a FindMoment")
	a := s.host("a")
	first := a.m.ckpt.n
	for range 100 {
		s.step(a, Moment{IsDiskSlow: true})
		s.play("pass 200ms")
	}
	if a.m.ckpt.n != first {
		t.Error("a checkpoint has paused the VM for the slow disk")
	}
	if s.play("pass 2s"); a.m.ckpt.n != first+1 {
		t.Errorf("%d checkpoints have followed, want one", a.m.ckpt.n-first)
	}
}
