package driver

import (
	"context"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestTakeoverWaitsForDisks: the survivor's output may confirm writes, so it waits until they are
// on the disk.
func TestTakeoverWaitsForDisks(t *testing.T) {
	d, _ := rollable(t)
	release, spoken := make(chan struct{}), make(chan struct{})
	d.workers.qemu.do(func() { <-release })
	d.loop.call(func() {
		d.act(pair.FreeQEMU{Op: 1000})
		d.act(pair.Speak{Op: 1001, How: pair.TakeOver})
	})
	d.workers.path.do(func() { close(spoken) })
	select {
	case <-spoken:
		t.Error("the output was released before the disks were saved")
	case <-time.After(200 * time.Millisecond):
	}
	close(release)
	<-spoken
}

// TestRepairEndsDoubt: an operator can do without the other host's former images. A rollback does
// not ask for them.
func TestRepairEndsDoubt(t *testing.T) {
	need.Programs(t, "qemu-img")
	d, _ := rollable(t)
	_, err := d.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(api.SnapshotProgress) {})
	must.OK(t, err)
	if d.Disks().InDoubt() {
		t.Error("the disks of a rollback are in doubt")
	}
	must.OK(t, d.Disks().Layout().NoteUnchecked())
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // there is no other host to wait for
	_ = d.Disks().Repair(ctx, false)
	if former, _ := d.Disks().Keeps("b"); former {
		t.Error("the other node still has to keep its images")
	}
}
