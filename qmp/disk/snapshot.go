package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// A snapshot is what the replicated disks of a running VM held at one instant. QEMU offers it by
// NBD, read-only, while the VM keeps running: what the VM overwrites is first kept in a file here
// (QEMU's copy-before-write filter).
//
// The VM never waits for a reader, and never pays for one: where its old data cannot be kept, the
// snapshot breaks, not the write. The filter is above the quorum, the block node that sends each
// write to both hosts, so that protection can end and begin below it.

// ErrNoSnapshotRoom: what the VM overwrites could not be kept any longer.
var ErrNoSnapshotRoom = errors.New("no room for what the VM overwrites meanwhile")

// minSnapshotRoom is the free space that a snapshot needs to begin.
const minSnapshotRoom = 64 << 20

// SnapshotDisk is one disk of a snapshot.
type SnapshotDisk struct {
	Disk   int    // index in the layout
	Size   int64  // virtual, bytes
	Export string // its name on the NBD server
}

// PrepareSnapshot makes the block nodes of a snapshot; [Layout.MakeKept] comes before. The VM's
// writes pass them from [Layout.TakeSnapshot] on.
//
// Nothing else may change the block graph during this and the steps that follow, but it may between
// them.
func (l *Layout) PrepareSnapshot(ctx context.Context, q QMP) error {
	for _, i := range l.replicated() {
		if err := l.addFilter(ctx, q, i); err != nil {
			return fmt.Errorf("prepare the snapshot of disk %d: %w", i, err)
		}
	}
	return nil
}

// SnapshotPaused is PrepareSnapshot and TakeSnapshot for a VM that is paused at the end of a
// migration.
func (l *Layout) SnapshotPaused(ctx context.Context, q QMP, sock string) error {
	err := l.wake(ctx, q, sock)
	if err == nil {
		err = l.PrepareSnapshot(ctx, q)
	}
	if err == nil {
		err = l.TakeSnapshot(ctx, q)
	}
	return err
}

// wake has QEMU use the images again that it has given away at the end of a migration. There is a
// command for that since QEMU 10 only. But QEMU does it with each block node that it exports, too
// (blk_exp_add in block/export/export.c).
func (l *Layout) wake(ctx context.Context, q QMP, sock string) error {
	if err := listen(ctx, q, sock); err != nil {
		return fmt.Errorf("use the disks again: %w", err)
	}
	for _, i := range l.replicated() {
		if _, err := lend(ctx, q, nodeDisk(i), nil); err != nil {
			return fmt.Errorf("use disk %d again: %w", i, err)
		}
	}
	return unlend(ctx, q, exportPrefix)
}

// TakeSnapshot fixes the instant of the snapshot: QEMU holds the requests to all these block nodes
// back until all are changed.
func (l *Layout) TakeSnapshot(ctx context.Context, q QMP) error {
	var fronts []obj
	for _, i := range l.replicated() {
		fronts = append(fronts, front(i, nodeFilter(i)))
	}
	if err := q.Run(ctx, "blockdev-reopen", obj{"options": fronts}, nil); err != nil {
		return fmt.Errorf("take the snapshot: %w", err)
	}
	return nil
}

// OfferSnapshot offers the snapshot by NBD on the unix socket sock.
func (l *Layout) OfferSnapshot(ctx context.Context, q QMP, sock string) ([]SnapshotDisk, error) {
	if err := listen(ctx, q, sock); err != nil {
		return nil, fmt.Errorf("offer the snapshot: %w", err)
	}
	var disks []SnapshotDisk
	for _, i := range l.replicated() {
		d := SnapshotDisk{Disk: i, Size: l.size(i), Export: exportName(i)}
		err := q.Run(ctx, "blockdev-add", obj{"driver": "snapshot-access", "node-name": nodeThen(i), "read-only": true, "file": nodeFilter(i)}, nil)
		if err == nil {
			err = q.Run(ctx, "block-export-add", obj{"type": "nbd", "id": snapshotExport(i), "node-name": nodeThen(i), "name": d.Export}, nil)
		}
		if err != nil {
			return nil, fmt.Errorf("offer the snapshot of disk %d: %w", i, err)
		}
		disks = append(disks, d)
	}
	return disks, nil
}

// addFilter makes the block nodes of a disk's snapshot. Nothing passes the filter yet.
func (l *Layout) addFilter(ctx context.Context, q QMP, i int) error {
	// A checkpoint flushes every block node while the VM is paused; what is kept here is worth
	// nothing after a crash.
	quick := obj{"no-flush": true}
	st, err := os.Stat(l.kept(i))
	if err != nil {
		return err
	}
	// A raw node of fixed size is the limit: it refuses writes beyond that size, before the file
	// system is full for others.
	kept := obj{
		"driver": QCOW2, "node-name": nodeKept(i), "cache": quick,
		"file": obj{"driver": Raw, "size": st.Size(), "cache": quick, "file": obj{"driver": "file", "filename": l.kept(i), "cache": quick}},
	}
	filter := obj{
		"driver": "copy-before-write", "node-name": nodeFilter(i), "file": nodeDisk(i), "target": nodeKept(i),
		"on-cbw-error": "break-snapshot", "cbw-timeout": cbwTimeout,
	}
	for _, n := range []obj{kept, filter, front(i, nodeDisk(i))} {
		if err := q.Run(ctx, "blockdev-add", n, nil); err != nil {
			return err
		}
	}
	return l.route(ctx, q, i, nodeFront(i))
}

// cbwTimeout is how long a write of the VM's may wait for its old data to be kept, in seconds,
// before the snapshot breaks.
const cbwTimeout = 5

// front is the block node that the VM's device is on during a snapshot. Its only use is that
// blockdev-reopen can put other block nodes below it, for several disks at once.
func front(i int, below string) obj {
	return obj{"driver": Raw, "node-name": nodeFront(i), "file": below}
}

// DropSnapshot takes a snapshot out of the block graph, and removes what was kept for it. It is no
// error if there is no snapshot.
func (l *Layout) DropSnapshot(ctx context.Context, q QMP) error {
	if !l.Replicates() {
		return nil
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return fmt.Errorf("end snapshot: %w", err)
	}
	there := func(n string) bool { _, yes := ns[n]; return yes }
	any := false
	for _, i := range l.replicated() {
		any = any || there(nodeFront(i)) || there(nodeFilter(i)) || there(nodeKept(i))
	}
	if any {
		if err := unlend(ctx, q, snapshotPrefix); err != nil {
			return fmt.Errorf("end snapshot: %w", err)
		}
	}
	var errs []error
	for _, i := range l.replicated() {
		if err := l.dropFilter(ctx, q, i, there); err != nil {
			errs = append(errs, fmt.Errorf("end snapshot of disk %d: %w", i, err))
			continue // QEMU may still use the file
		}
		errs = append(errs, l.removeKept(i))
	}
	return errors.Join(errs...)
}

// ForgetSnapshot removes what was kept for the snapshot of a QEMU that has ended.
func (l *Layout) ForgetSnapshot() error {
	var errs []error
	for _, i := range l.replicated() {
		errs = append(errs, l.removeKept(i))
	}
	return errors.Join(errs...)
}

func (l *Layout) removeKept(i int) error {
	if err := os.Remove(l.kept(i)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("end snapshot: %w", err)
	}
	return nil
}

func (l *Layout) dropFilter(ctx context.Context, q QMP, i int, there func(string) bool) error {
	if there(nodeThen(i)) {
		if err := deleteNode(ctx, q, nodeThen(i)); err != nil {
			return err
		}
	}
	if there(nodeFront(i)) {
		if err := q.Run(ctx, "blockdev-reopen", obj{"options": []obj{front(i, nodeDisk(i))}}, nil); err != nil {
			return err
		}
		if err := l.route(ctx, q, i, nodeDisk(i)); err != nil {
			return err
		}
	}
	for _, n := range []string{nodeFront(i), nodeFilter(i), nodeKept(i)} {
		if there(n) {
			if err := deleteNode(ctx, q, n); err != nil {
				return err
			}
		}
	}
	return nil
}

// SnapshotFull reports whether there is no room for what is kept for a snapshot, which breaks it:
// it has reached its limit, or others have filled the file system.
func (l *Layout) SnapshotFull() bool {
	if free, err := freeSpace(l.Dir); err == nil && free < 1<<20 {
		return true
	}
	for _, i := range l.replicated() {
		used, limit, err := allocated(l.kept(i))
		if err == nil && limit-used < 1<<20 {
			return true
		}
	}
	return false
}

// MakeKept makes the files for what the VM overwrites. They share three quarters of the free space.
func (l *Layout) MakeKept(ctx context.Context) error {
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return fmt.Errorf("prepare the snapshot: %w", err)
	}
	free, err := freeSpace(l.Dir)
	if err != nil {
		return err
	}
	if free < minSnapshotRoom {
		return fmt.Errorf("%w: %s has %d MiB free, at least %d MiB are needed", ErrNoSnapshotRoom, l.Dir, free>>20, minSnapshotRoom>>20)
	}
	var all int64
	for _, i := range l.replicated() {
		all += l.size(i) >> 20
	}
	for _, i := range l.replicated() {
		size := l.size(i)
		if err := l.create(ctx, l.kept(i), size, "-f", QCOW2); err != nil {
			return fmt.Errorf("prepare the snapshot: %w", err)
		}
		// The limit is enough for a whole disk, its tables (an eighth of a thousandth) and a
		// margin.
		limit := min(size+size>>10+8<<20, free/4*3/all*(size>>20)) &^ 0xffff
		if err := os.Truncate(l.kept(i), limit); err != nil {
			return fmt.Errorf("prepare the snapshot: %w", err)
		}
	}
	return nil
}

func (l *Layout) kept(i int) string { return filepath.Join(l.Dir, fmt.Sprintf("disk%d-kept.qcow2", i)) }

// allocated is what a sparse file takes on disk, and its length.
func allocated(path string) (used, length int64, err error) {
	st, err := os.Stat(path)
	if err != nil {
		return 0, 0, err
	}
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, errors.New("its blocks are not known")
	}
	return sys.Blocks * 512, st.Size(), nil
}
