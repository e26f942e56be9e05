package guest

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

// Disks is the disks of a pair on this node; stateDir is where their overlays and ledger are.
func Disks(p *config.Pair, stateDir string) *disk.Layout {
	l := &disk.Layout{Dir: filepath.Join(stateDir, "disks", p.Name), Bus: disk.Bus(p.VM.DiskBus), FollowsCD: p.VM.BootCD}
	l.Backing = qmp.BackingList(filepath.Join(stateDir, "backing"))
	l.VariablesPath = Variables(p, stateDir)
	for _, d := range p.Disks {
		st, err := os.Stat(d.Path) // what is not there yet is looked at again before a VM is launched
		l.Disks = append(l.Disks, disk.Disk{
			Path: d.Path, Format: d.Format, Size: int64(d.Size), Kind: disk.Kind(d.Kind), FreeZeros: d.Zeros == "free",
			Serial: d.Serial, WWN: d.WWN,
			Device: err == nil && st.Mode().Type() == fs.ModeDevice,
		})
	}
	return l
}

// Resized is the pair with replicated disks of these sizes, in bytes, none of which is larger than configured; nil if it cannot have
// them.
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
	recoverTimeout = 10 * time.Minute // overlays of a dead VM are written into the images
	RenewInterval  = 30 * time.Second // of the record of what is written
	LeaveTimeout   = 30 * time.Second
	ProgressEvery  = 5 * time.Second
)

// PrepareDisks makes this node's images ready for a VM that is about to be launched, and returns QEMU's
// arguments for them.
func PrepareDisks(ctx context.Context, l *disk.Layout, incoming bool) ([]string, error) {
	if l.Empty() {
		return nil, nil
	}
	if err := l.Validate(); err != nil {
		return nil, err
	}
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
		// It must not end half way because of the time allowed for a launch.
		rctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recoverTimeout)
		defer cancel()
		if _, err := l.Recover(rctx); err != nil {
			return nil, err
		}
	}
	return l.Args(incoming), nil
}
