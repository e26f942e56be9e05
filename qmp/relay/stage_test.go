package relay

import (
	"errors"
	"slices"
	"testing"
)

// TestOrderHolds: also where buffers that are handed over and others take turns.
func TestOrderHolds(t *testing.T) {
	var got, want, b []byte
	s := startStage(func(b []byte) error { got = append(got, b...); return nil }, nil)
	for i := range 1000 {
		want = append(want, byte(i))
		b, _ = s.Pass(append(b, byte(i)), i%11 != 0)
	}
	if s.Close(); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

// TestFailureEndsTheWork: a Stage takes Depth buffers while its work waits. Those behind one that
// fails are dropped, and the caller learns of it in both ways.
func TestFailureEndsTheWork(t *testing.T) {
	broken, proceed, reported, calls := errors.New("broken"), make(chan struct{}), make(chan error, 1), 0
	s := startStage(func([]byte) error { <-proceed; calls++; return broken }, func(err error) { reported <- err })
	defer s.Close()
	for range stageDepth {
		if !s.HasRoom() {
			t.Fatal("it is full too early")
		}
		_, _ = s.Pass([]byte{1}, true)
	}
	if s.HasRoom() {
		t.Error("it takes more than Depth buffers")
	}
	close(proceed)
	if _, err := s.Pass([]byte{1}, false); !errors.Is(err, broken) || !errors.Is(<-reported, broken) || calls != 1 {
		t.Errorf("%v after %d calls", err, calls)
	}
}

func TestPassAllocatesNothing(t *testing.T) {
	s := startStage(func([]byte) error { return nil }, nil)
	defer s.Close()
	if n := testing.AllocsPerRun(100, func() { _, _ = s.Pass(nil, true); _, _ = s.Pass(nil, false) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
