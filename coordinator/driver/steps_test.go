package driver

import (
	"testing"

	"colod/coordinator/arbiter"
	"colod/coordinator/pair"
	"colod/coordinator/statefile"
	"colod/internal/identity"
	"colod/internal/test/must"
)

func (w *worker) awaitQueued() {
	done := make(chan struct{})
	w.do(func() { close(done) })
	<-done
}

func TestNoSecondaryIsNamedBeforeTheNotes(t *testing.T) {
	p := newTestPair(t)
	d := p.start("a")
	d.awaitState("solo", "speaker")
	before, err := p.arbiter.Get(t.Context(), "g")
	must.OK(t, err)
	release := make(chan struct{})
	d.workers.disk.do(func() { <-release }) // the state directory hangs, until the swap gives up
	next := arbiter.Record{Pair: "g", Generation: before.Generation + 1, Speaker: "a", Standby: "b"}
	d.loop.call(func() { d.act(pair.Swap{Op: 1000, Prev: before, Next: next}) })
	d.workers.arbiter.awaitQueued()
	close(release)
	if now, err := p.arbiter.Get(t.Context(), "g"); err != nil || now.Standby != "" {
		t.Errorf("the record is %v: %v", now, err)
	}
}

func TestEpochIsSaved(t *testing.T) {
	d := newTestPair(t).start("a")
	d.awaitState("solo", "speaker")
	var head identity.Epoch
	d.loop.call(func() { head = d.history.Report().Head() })
	d.workers.disk.awaitQueued()
	var saved identity.History
	if err := statefile.Read(d.historyPath(), historyKind, &saved); err != nil || head == "" || saved.Head() != head {
		t.Errorf("the VM runs in the epoch %q, and saved is %q: %v", head, saved.Head(), err)
	}
}
