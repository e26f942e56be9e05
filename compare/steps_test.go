package compare

import (
	"regexp"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

func makeDatagram(text string) []byte {
	return frametest.UDP(frametest.Link{}, frametest.A("192.0.2.10:53"), frametest.A("198.51.100.7:1000"), []byte(text), false)
}

// TestChangedDatagramDiverges has the other order.
func TestDatagramAfterTheSecondarysIsCompared(t *testing.T) {
	for text, want := range map[string]int{"a": 1, "b": 0} {
		w := protected(t, Config{})
		w.secondary(makeDatagram("a"))
		w.settle()
		w.primary(makeDatagram(text))
		if w.settle(); len(w.released) != want {
			t.Errorf("%s against a: %d frames are released, want %d", text, len(w.released), want)
		}
	}
}

func TestCheckpointCoversNoLaterOutput(t *testing.T) {
	w := protected(t, Config{})
	w.e.BeginCheckpoint(w.now)
	w.primary(makeDatagram("before"))
	w.oracle.checkpoint()
	w.tick(time.Millisecond)
	resume := w.now
	w.primary(makeDatagram("after"))
	w.e.EndCheckpoint(w.now, resume)
	if w.collect(); len(w.released) != 1 || string(w.released[0].payload()) != "before" {
		t.Errorf("%d frames are released, want only the one from before the VM resumed", len(w.released))
	}
}

func TestPatternHidesOnlyItsGroup(t *testing.T) {
	rules := []Tolerance{{Kind: frame.KindTCP, Port: 80, Pattern: regexp.MustCompile(`id=(\d+);`)}}
	key := frame.FlowKey{Kind: frame.KindTCP, GuestPort: 80}
	for theirs, want := range map[string]int{"a id=2; b": -1, "x id=2; b": 0, "a id=2; x": 8} {
		if got := FindUntolerated(rules, key, []byte("a id=1; b"), []byte(theirs)); got != want {
			t.Errorf("%q differs at %d, want %d", theirs, got, want)
		}
	}
}
