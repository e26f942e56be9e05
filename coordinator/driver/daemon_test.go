package driver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/coordinator/peer/fencing"
	"colod/internal/test/must"
)

// These tests pin that the driver follows the decisions of its host's daemon (Network).

func TestSparedHostIsNotFenced(t *testing.T) {
	p, mark := newTestPair(t), filepath.Join(t.TempDir(), "fenced")
	p.change = func(c *config.Pair) {
		c.Fencing.Command, c.Fencing.Timeout = []string{"touch", mark}, config.Duration(patience)
	}
	a := p.start("a")
	for _, refusal := range []error{fencing.ErrSpared, nil} {
		p.fencingRefusal = refusal
		failed := a.fence("b")
		if _, err := os.Stat(mark); failed != "" || errors.Is(err, fs.ErrNotExist) != (refusal != nil) {
			t.Errorf("the daemon answers %v; the failure is %q, and the command's file: %v", refusal, failed, err)
		}
	}
}

func TestSecondaryStaysWhileThePrimaryIsInDoubt(t *testing.T) {
	p := newTestPair(t)
	_, b := p.protected()
	errSettled := errors.New("the driver could end")
	rest := func() error { return b.RestIf(t.Context(), func(pair.Role) error { return errSettled }) }
	must.Come(t, "the primary's status", func() bool { return errors.Is(rest(), errSettled) })
	p.isInDoubt.Store(true)
	if err := rest(); !errors.Is(err, ErrUnsettled) {
		t.Errorf("the secondary may be the last copy, and the answer is: %v", err)
	}
}

func TestStartWaitsForTheSettings(t *testing.T) {
	const why = "its settings are not known"
	p := newTestPair(t)
	p.unknownSettings.Store(new(why))
	a := p.start("a")
	a.await("the reason for the wait", func(st api.PairStatus) bool { return strings.Contains(st.Reason, why) })
	if p.QEMU("a") != nil {
		t.Error("the VM was started without its settings")
	}
	p.unknownSettings.Store(nil)
	a.awaitState("solo", "speaker")
}

// A first copy is bulk traffic with a bounded pause, and the timeline has its result. The secondary
// gets the primary's traits, and is expendable until it takes over.
func TestWhatASecondaryIsGiven(t *testing.T) {
	const maxPause = 123 * time.Millisecond
	p := newTestPair(t)
	p.change = func(c *config.Pair) { c.Checkpoint.MaxPause = config.Duration(maxPause) }
	a, b := p.protected()
	primary, secondary := p.QEMU("a"), p.QEMU("b")
	if a.bulk.Load() == 0 || primary.MaxPause() != maxPause {
		t.Errorf("the copy has %d bulk connections, and may pause the VM for %s", a.bulk.Load(), primary.MaxPause())
	}
	p.mu.Lock()
	facts := slices.Clone(a.facts)
	p.mu.Unlock()
	if !slices.ContainsFunc(facts, func(f timeline.Fact) bool { return f.Kind == timeline.Protected }) {
		t.Errorf("the timeline has %+v", facts)
	}
	if !secondary.Traits().NoVAPIC {
		t.Errorf("the secondary has the traits %+v, and the primary %+v", secondary.Traits(), primary.Traits())
	}
	if primary.IsExpendable() || !secondary.IsExpendable() {
		t.Errorf("the primary is expendable: %t; the secondary: %t", primary.IsExpendable(), secondary.IsExpendable())
	}
	primary.Die("a fault")
	b.await("the takeover", func(st api.PairStatus) bool { return st.Role == "speaker" })
	must.Come(t, "an only copy that is not expendable", func() bool { return !secondary.IsExpendable() })
}
