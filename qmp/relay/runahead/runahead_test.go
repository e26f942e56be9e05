package runahead

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"colod/internal/test/must"
)

// testLead is a Lead that notes what it calls.
type testLead struct {
	Lead
	disks []<-chan struct{} // the arguments of HoldDisks
	calls []string
}

func newTestLead() *testLead {
	l := &testLead{}
	l.HoldDisks = func(loaded <-chan struct{}) { l.disks = append(l.disks, loaded) }
	return l
}

func (l *testLead) runAhead(t *testing.T) {
	t.Helper()
	if l.Allow(true); !l.Begin() {
		t.Fatal("the primary does not run ahead")
	}
}

func (l *testLead) await(stage Stage, name string) {
	l.After(stage, func(err error) {
		if errors.Is(err, io.EOF) {
			name += " failed"
		}
		l.calls = append(l.calls, name)
	})
}

func (l *testLead) level() {
	l.Level(func(time.Time) { l.calls = append(l.calls, "release") })
}

func (l *testLead) awaitLevel() bool {
	return l.AwaitLevel(func() { l.calls = append(l.calls, "resume") })
}

// expectCalls checks the calls since its last use.
func (l *testLead) expectCalls(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(l.calls, want) {
		t.Errorf("calls: %q, want %q", l.calls, want)
	}
	l.calls = nil
}

func (l *testLead) holdsDisks() bool {
	select {
	case <-l.disks[len(l.disks)-1]:
		return false
	default:
		return true
	}
}

func TestSizeBuffer(t *testing.T) {
	for memory, want := range map[int64]int{128 << 20: 64 << 20, 64 << 30: 256 << 20} {
		if got := SizeBuffer(memory); got != want {
			t.Errorf("%d bytes of memory: %d, want %d", memory, got, want)
		}
	}
}

func TestNilLead(t *testing.T) {
	var l *Lead
	l.Allow(true)
	l.Level(func(time.Time) {})
	l.End(io.EOF)
	calls := 0
	l.After(Loaded, func(err error) { must.OK(t, err); calls++ })
	if l.Begin() || l.IsAhead() || calls != 1 {
		t.Errorf("a nil Lead runs ahead, or has answered %d times", calls)
	}
}

func TestBeginRefuses(t *testing.T) {
	for name, prepare := range map[string]func(*testLead){
		"without permission":       func(*testLead) {},
		"permission was withdrawn": func(l *testLead) { l.Allow(true); l.Allow(false) },
		"permission was used": func(l *testLead) {
			l.runAhead(t)
			must.OK(t, errors.Join(l.Confirm(Received), l.Confirm(Loaded)))
		},
		"the last checkpoint is not loaded": func(l *testLead) {
			l.runAhead(t)
			must.OK(t, l.Confirm(Received))
			l.Allow(true)
		},
		"the stream has ended": func(l *testLead) { l.End(io.EOF); l.Allow(true) },
	} {
		l := newTestLead()
		prepare(l)
		if holds := len(l.disks); l.Begin() || len(l.disks) != holds {
			t.Errorf("%s: the primary runs ahead, or its disks are held", name)
		}
	}
}

// TestStages: each stage frees those who wait for it, once, and nobody else.
func TestStages(t *testing.T) {
	l := newTestLead()
	for range 2 {
		l.runAhead(t)
		l.await(Received, "output")
		l.await(Loaded, "next")
		l.expectCalls(t)

		must.OK(t, l.Confirm(Received))
		l.await(Received, "late output")
		l.expectCalls(t, "output", "late output")
		if !l.IsAhead() || !l.holdsDisks() {
			t.Error("a received checkpoint counts as loaded")
		}

		must.OK(t, l.Confirm(Loaded))
		l.await(Received, "last output")
		l.expectCalls(t, "next", "last output")
		if l.IsAhead() || l.holdsDisks() {
			t.Error("a loaded checkpoint is still waited for")
		}
	}
}

func TestConfirmRefusesAnotherOrder(t *testing.T) {
	l := newTestLead()
	refuse := func(stage Stage, when string) {
		t.Helper()
		if err := l.Confirm(stage); !errors.Is(err, ErrOrder) {
			t.Errorf("stage %d %s: %v", stage, when, err)
		}
	}
	refuse(Received, "without a checkpoint")
	l.runAhead(t)
	refuse(Loaded, "before the checkpoint was received")
	must.OK(t, l.Confirm(Received))
	refuse(Received, "twice")
	l.End(io.EOF)
	refuse(Loaded, "after the end")
}

func TestEnd(t *testing.T) {
	l := newTestLead()
	l.runAhead(t)
	l.await(Received, "output")
	l.await(Loaded, "next")
	l.End(io.EOF)
	l.await(Loaded, "late")
	l.End(io.EOF)
	l.expectCalls(t, "output failed", "next failed", "late failed")
	if l.IsAhead() || !l.holdsDisks() {
		t.Error("the lead lasts, or disk requests pass")
	}

	l = newTestLead()
	l.runAhead(t)
	must.OK(t, l.Confirm(Received))
	l.End(io.EOF)
	l.await(Received, "output")
	l.expectCalls(t, "output") // the secondary has the checkpoint
}

func TestLevel(t *testing.T) {
	l := newTestLead()
	l.runAhead(t)
	if l.level(); !l.awaitLevel() || l.awaitLevel() {
		t.Fatal("Level does not count for exactly one checkpoint")
	}
	l.expectCalls(t)
	must.OK(t, l.Confirm(Received))
	l.expectCalls(t, "release")
	must.OK(t, l.Confirm(Loaded))
	l.expectCalls(t, "resume")

	l.level()
	if l.runAhead(t); l.awaitLevel() {
		t.Error("Level counts beyond the next Allow")
	}

	l.level()
	l.awaitLevel()
	l.End(io.EOF)
	l.expectCalls(t) // neither output nor the primary may go on
}
