package storage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/qmp"
	"colod/qmp/disk"
)

// A disk grows when both hosts have its new size in their configurations. Until then the VM is
// protected with the present size. While the VM is unprotected, an operator may have the disk grow
// at once, see [Requests.Resize]. This file also inspects the disks of a new or adopted QEMU.
//
// An "adopted" QEMU is one that an earlier colod has launched. It is "orphaned" if its writes still
// go through that colod's activity log (rounds.go) or copy. The trail is the note of when both
// hosts' images were last equal (trail.go). A hold makes a secondary's writes wait (flow.go). A
// commit merges what a secondary has written into its images, after a takeover.

// Sizes returns the sizes of the VM's disks in bytes, or nil if no disk is replicated.
func (k *Disks) Sizes() []int64 {
	if !k.Replicates() {
		return nil
	}
	return k.layout.Sizes()
}

// enlarge gives the VM's disks the sizes that the other host's disks have, but no more than is
// configured here. The VM is paused for a moment, because its devices have to be moved off the
// images while these grow (qmp/disk/enlarge.go). If they cannot be moved back, the VM stays paused
// (disk.ErrPaused), and SettleLater keeps trying.
func (k *Disks) enlarge(ctx context.Context, qemu *platform.Running, q *qmp.Monitor, sizes []int64) ([]disk.Grown, error) {
	// There are no sizes if an operator has asked for the enlargement.
	if sizes == nil {
		sizes = k.layout.Configured()
	}
	grown, err := k.layout.Enlarge(ctx, q, sizes, func() {
		k.Enlarging()
		qemu.Aside() // the short pause that follows is not reported to the pair machine
	})
	for _, g := range grown {
		// Scripts look for these words in colod events.
		k.Say(fmt.Sprintf("disk %d of the running guest was enlarged from %s to %s", g.Disk, config.Size(g.From), config.Size(g.To)))
	}
	if errors.Is(err, disk.ErrPaused) {
		k.Go(func() { k.SettleLater(qemu) })
	}
	if err == nil {
		k.Smaller(sizes)
	}
	return grown, err
}

// Smaller reports disks that are smaller than configured here, because the other host does not have
// the new size yet.
func (k *Disks) Smaller(sizes []int64) {
	for i, want := range k.layout.Configured() {
		if i < len(sizes) && sizes[i] < want {
			k.Say(fmt.Sprintf("disk %d keeps %s until the configurations of both hosts say %s", i, config.Size(sizes[i]), config.Size(want)))
		}
	}
}

// SettleLater repeats [Disks.Settle] until it succeeds or QEMU ends. It runs on a goroutine of its
// own, and takes a turn for each attempt. A turn is the right to work on QEMU, which the driver
// gives to one job at a time.
func (k *Disks) SettleLater(qemu *platform.Running) {
	tick := time.NewTicker(settleEvery)
	defer tick.Stop()
	for done := false; !done; {
		select {
		case <-qemu.Quit:
			return
		case <-k.Ctx.Done():
			return
		case <-tick.C:
		}
		if k.Turns(0, func(t platform.Turn) { done = t.QEMU != qemu || k.Settle(k.Ctx, qemu.QEMU) }) != nil {
			return
		}
	}
}

const (
	settleEvery   = time.Second
	settleTimeout = 2 * time.Second // QEMU answers at once, unless it hangs
)

// Look reads the sizes of the disks of a new or adopted QEMU, and how they are written.
func (k *Disks) Look(t platform.Turn) {
	if k == nil {
		return
	}
	q, err := t.QEMU.QMP()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	if err := k.layout.Look(ctx, q); err != nil {
		k.Log.Warn().Err(err).Msg("the disks are taken to be as large as configured")
	}
	if !k.Replicates() {
		return
	}
	// followTrail also sets k.orphaned. endHold lifts a limit on disk writes that an earlier colod
	// may have left in this QEMU.
	k.followTrail(ctx, q)
	k.endHold(ctx, q)
	// The rest is for a QEMU that still has the activity log or the copy of an earlier colod. Its
	// writes cannot pass those any more, so they are removed.
	if !k.orphaned.Load() {
		return
	}
	// A QEMU that is still in COLO is blocked until the ownership record says which host continues.
	// It keeps its trail until then.
	if c, err := t.QEMU.QueryColo(ctx); err == nil && c.Mode == "none" {
		k.endOrphanedLog(t)
		k.orphaned.Store(false)
	}
}

// Settle ends an interrupted enlargement or commit of the VM's disks: it moves the VM's devices
// back to their disks, and resumes the VM. It reports whether that has succeeded. It must be called
// before QEMU's run state is read, because an earlier colod may have paused the VM for the
// operation.
func (k *Disks) Settle(ctx context.Context, qemu platform.QEMU) bool {
	if !k.Replicates() || qemu.Monitor() == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	err := k.layout.Settle(ctx, qemu.Monitor())
	if err != nil {
		k.Log.Error().Err(err).Msg("cannot finish an interrupted operation on the VM's disks")
	}
	return err == nil
}
