package driver

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
	"colod/qmp"
	"colod/qmp/qmptest"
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
	before, err := p.witness.Get(t.Context(), "g")
	must.OK(t, err)
	release := make(chan struct{})
	d.workers.disk.do(func() { <-release }) // the state directory hangs, until the swap gives up
	next := witness.Record{VM: "g", Generation: before.Generation + 1, Primary: "a", Secondary: "b"}
	d.loop.call(func() { d.act(pair.Swap{Op: 1000, Prev: before, Next: next}) })
	d.workers.witness.awaitQueued()
	close(release)
	if now, err := p.witness.Get(t.Context(), "g"); err != nil || now.Secondary != "" {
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
	if err := statefile.Read(d.historyPath(), statedir.HistoryKind, &saved); err != nil || head == "" || saved.Head() != head {
		t.Errorf("the VM runs in the epoch %q, and saved is %q: %v", head, saved.Head(), err)
	}
}

// committingQEMU has a takeover's overlays until the third look at them.
type committingQEMU struct {
	platform.QEMU
	monitor *qmp.Monitor
	looks   atomic.Int32
}

func (qemu *committingQEMU) Monitor() *qmp.Monitor { return qemu.monitor }

func (qemu *committingQEMU) Stop(context.Context) error {
	if qemu.looks.Load() < 3 {
		return errors.New("paused during the commit")
	}
	return nil
}

func TestPauseAwaitsTheCommit(t *testing.T) {
	d, _ := rollable(t)
	former := d.qemu.Load()
	qemu := &committingQEMU{QEMU: former.QEMU}
	var err error
	qemu.monitor, err = qmp.Dial(t.Context(), qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		if cmd.Name == "query-named-block-nodes" && qemu.looks.Add(1) < 3 {
			c.Return(cmd, `[{"node-name": "colod-active0"}]`)
		} else {
			c.Return(cmd, "[]")
		}
	}), nil)
	must.OK(t, err)
	defer qemu.monitor.Close()
	h := &qemuHandle{QEMU: qemu, id: former.id, run: &platform.Running{QEMU: qemu, ID: former.id}}
	h.sized.Store(former.sized.Load())
	d.qemu.Store(h)
	defer d.qemu.Store(former)
	must.OK(t, d.Ask(t.Context(), pair.Ask{Op: pair.OpPause}))
}
