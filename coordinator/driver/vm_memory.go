package driver

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/qmp"
	"colod/qmp/relay"
)

// This file opens the VM's memory in the QEMU process for a session. On the primary's host, a
// sampler reads it to see how much has changed. On both hosts, the state relay uses it to avoid
// sending pages that the secondary already has, which it finds by their digests.
//
// Terms and names from other files:
//   - A session (type protection) is the time in which one primary and one secondary belong
//     together (sessions.go).
//   - The state relay carries the VM's memory and checkpoints from one QEMU to the other (package
//     relay). A digest is a hash of one page.
//   - A fallback is a slower way of working that the status shows (package fallback).
//   - An epoch is the time between two checkpoints. In epoch mode, output is not compared, and
//     waits for the next checkpoint.
//   - The checkpoint cache is the second copy of the memory, in which a secondary's QEMU receives a
//     checkpoint.

// watchChanges asks for a checkpoint whenever the primary has changed as much memory as one
// checkpoint should carry. It returns at the session's end.
func (d *Driver) watchChanges(s *protection, ram *qmp.RAM) {
	ctx, cancel := d.untilEndOf(s)
	defer cancel()
	due := func(isStillDue func() bool) {
		d.loop.box.post(func() {
			if isStillDue() {
				d.step(pair.Tick{Now: d.loop.now()})
				d.step(pair.MemoryChanged{})
			}
		})
	}
	// Rerun starts the sampler again whenever the VM's settings change.
	d.entry.Rerun(ctx, func(ctx context.Context) { d.cadence.WatchMemory(ctx, ram, due) })
}

// openPrimaryMemory starts the sampler, and returns the primary's memory for the session's relay.
// It returns nil if QEMU does not report where the memory is. Digests need only the memory's name,
// so the memory is returned even if colod cannot read it.
func (d *Driver) openPrimaryMemory(ctx context.Context, qemu platform.QEMU, s *protection) relay.Memory {
	ram, err := qemu.RAM(ctx)
	if err != nil {
		fallback.PrimaryMemory.Report(s.Ctx, err.Error())
		return nil
	}
	if err := probeMemory(ram); err != nil {
		fallback.PrimaryMemory.Report(s.Ctx, err.Error())
	} else {
		d.watchers.Go(func() { d.watchChanges(s, ram) })
	}
	return &primaryMemory{RAM: ram, ctx: s.Ctx, mode: d.cadence.Mode}
}

// probeMemory reads one byte, to see whether colod is allowed to read the memory.
func probeMemory(ram *qmp.RAM) error {
	_, err := ram.ReadAt(make([]byte, 1), 0)
	return err
}

const (
	// Digests are judged in windows of so many offered pages: 32 MiB.
	digestWindow = 8192
	// Digests count as useless if the secondary has less than one in missPart of the offered pages.
	// Even with a database it has a tenth.
	missPart = 20
	// missShown is how long the status shows that fallback, unless a later window finds more pages.
	missShown = 10 * time.Minute
)

// primaryMemory is the primary's memory as the relay uses it. It reports when digests find nothing.
type primaryMemory struct {
	*qmp.RAM
	ctx            context.Context // of the session
	mode           func() string   // as in the status
	offered, found int             // pages in the present window
}

// ObserveRound is called by the relay after each round of digests.
func (m *primaryMemory) ObserveRound(offered, found int) {
	if m.mode() == "epoch" { // the secondary gets no input then
		return
	}
	m.offered, m.found = m.offered+offered, m.found+found
	if m.offered < digestWindow {
		return
	}
	if m.found < m.offered/missPart {
		fallback.DigestsMiss.ReportFor(m.ctx, missShown,
			fmt.Sprintf("it had %d of the last %d pages, so it lags behind the primary or computes other data", m.found, m.offered))
	} else {
		fallback.DigestsMiss.Clear(m.ctx)
	}
	m.offered, m.found = 0, 0
}

// openCopyMemory lets the session's relay use the memory of a new secondary, and keeps its
// checkpoint cache quick to free. Without that, protection works but is slower.
func (d *Driver) openCopyMemory(ctx context.Context, qemu platform.QEMU, s *protection) {
	ram, err := qemu.RAM(ctx)
	if err != nil {
		fallback.SecondaryMemory.Report(s.Ctx, err.Error())
		return
	}
	if err := probeMemory(ram); err != nil { // zeros and huge pages need fewer rights
		fallback.SecondaryMemory.Report(s.Ctx, err.Error())
	}
	s.SetCopyMemory(ram)
	d.watchers.Go(func() {
		ctx, cancel := d.untilEndOf(s)
		defer cancel()
		if err := ram.CollapseCache(ctx, s.Checkpointing); err != nil && ctx.Err() == nil && !hasHugePagesAlways() {
			fallback.SmallPages.Report(s.Ctx, err.Error())
		}
	})
}

// hasHugePagesAlways reports whether the kernel gives huge pages to programs that do not ask for
// them.
func hasHugePagesAlways() bool {
	setting, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	return bytes.Contains(setting, []byte("[always]"))
}

// untilEndOf returns a context that ends with the session or with the driver.
func (d *Driver) untilEndOf(s *protection) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(s.Ctx)
	stop := context.AfterFunc(d.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}
