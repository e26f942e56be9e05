package machine

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/config"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file turns a VM's configured disks into a disk.Layout, with which package disk works. It
// also makes the images ready before QEMU is launched.

// Disks returns the layout of a VM's disks on this host. Their overlays and ledger are stored below
// stateDir. An overlay keeps a secondary's writes since the last checkpoint apart from its image.
// The ledger notes an unfinished copy or takeover.
func Disks(p *config.Pair, stateDir string) *disk.Layout {
	l := &disk.Layout{Dir: filepath.Join(stateDir, "disks", p.Name), Bus: disk.Bus(p.VM.DiskBus), FollowsCD: p.VM.BootCD}
	l.Backing = qmp.BackingList(filepath.Join(stateDir, "backing"))
	l.VariablesPath = Variables(p, stateDir)
	for _, d := range p.Disks {
		st, err := os.Stat(d.Path) // a missing file is checked again before QEMU is launched
		l.Disks = append(l.Disks, disk.Disk{
			Path: d.Path, Format: d.Format, Size: int64(d.Size), Kind: disk.Kind(d.Kind), FreeZeros: d.Zeros == "free",
			Serial: d.Serial, WWN: d.WWN,
			Device: err == nil && st.Mode().Type() == fs.ModeDevice,
		})
	}
	return l
}

// Resized returns a copy of the VM's configuration in which the disks have these sizes, in bytes.
// Only replicated disks may differ, and only by being smaller than configured. For other sizes
// Resized returns nil.
func Resized(p *config.Pair, sizes []int64) *config.Pair {
	if len(sizes) != len(p.Disks) {
		return nil
	}
	r := *p
	r.Disks = slices.Clone(p.Disks)
	for i, n := range sizes {
		d := &r.Disks[i]
		if n != int64(d.Size) && (n <= 0 || n > int64(d.Size) || d.Kind != string(disk.Replicated)) {
			return nil
		}
		d.Size = config.Size(n)
	}
	return &r
}

// Limits and intervals.
const (
	recoverTimeout = 10 * time.Minute // for writing a dead QEMU's overlays into the images
	RenewInterval  = 30 * time.Second // between two renewals of QEMU's bitmaps of written blocks
	LeaveTimeout   = 30 * time.Second // for taking the replication out of QEMU's block graph
	ProgressEvery  = 5 * time.Second  // between two log lines on the progress of a copy
)

// PrepareDisks makes this host's images ready for a QEMU that is about to be launched, and returns
// QEMU's arguments for them. incoming is set for a QEMU that receives the VM from another host.
func PrepareDisks(ctx context.Context, l *disk.Layout, incoming bool) ([]string, error) {
	if l.Empty() {
		return nil, nil
	}
	if err := l.Validate(); err != nil {
		return nil, err
	}
	// Resume completes an interrupted restore of the images. It must come before all other
	// use of the disks.
	if _, err := l.Resume(); err != nil {
		return nil, err
	}
	if err := l.Check(ctx, incoming); err != nil {
		return nil, err
	}
	if incoming {
		if err := l.MakeOverlays(ctx); err != nil {
			return nil, err
		}
	} else {
		// The recovery must not be cut short by the time limit of the launch.
		rctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recoverTimeout)
		defer cancel()
		if _, err := l.Recover(rctx); err != nil {
			return nil, err
		}
	}
	return l.Args(incoming), nil
}
