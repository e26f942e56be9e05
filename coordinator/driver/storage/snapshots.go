package storage

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/sys/netconn"
	"colod/qmp/disk"
)

// A snapshot is a backup that colod keeps on both hosts. The primary's host copies the VM's disks
// as they were at one moment, and sends the copy to the other host; see share.go.
//
// "Saved" in a name means a snapshot, as in [disk.Saved]. An api.BackupSnapshot is something else:
// QEMU's temporary view of the disks at one moment, from which the copy is read. The lock "saving"
// admits one operation on the VM's snapshots at a time.

// errSnapshotBusy refuses a second operation on a VM's snapshots while one is under way.
var errSnapshotBusy = errors.New("another snapshot operation on this VM is under way: wait until it has ended, see colod status")

// ErrNoSnapshot says that no snapshot has the given name.
var ErrNoSnapshot = disk.ErrNoSaved

// beginSaving locks saving, or fails if another request holds the lock. An operation in the
// background is cancelled instead.
func (r *Requests) beginSaving() error {
	for !r.saving.TryLock() {
		end := r.sharing.Load()
		if end == nil {
			return errSnapshotBusy
		}
		(*end)()
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// checkSnapshotsHere returns why this host cannot work on the VM's snapshots, or nil if it can.
func (r *Requests) checkSnapshotsHere() error {
	if !r.Replicates() {
		return errors.New("colod manages no disks of this VM: only the disks that its configuration lists under disks have snapshots")
	}
	if at := r.Record().Primary; at != r.Host {
		return fmt.Errorf("the VM does not run on host %s, but on %s", r.Host, cmp.Or(at, "the primary's host"))
	}
	return nil
}

// Snapshots lists the VM's snapshots, the oldest first.
func (r *Requests) Snapshots() ([]api.Snapshot, error) {
	if err := r.checkSnapshotsHere(); err != nil {
		return nil, err
	}
	known, err := r.layout.ListSaved(func(err error) {
		r.Log.Warn().Err(err).Msg("a snapshot is not listed until it is copied from the other host again; its images are kept")
	})
	if s := r.findProtectedSession(); err == nil && s != nil && !s.isShared.Load() {
		return r.listUnshared(s, known)
	}
	return r.describeAll(known), err
}

// describeAll leaves out the deleted snapshots.
func (k *Disks) describeAll(known []disk.Saved) []api.Snapshot {
	all := []api.Snapshot{}
	for i := range known {
		if !known[i].Deleted {
			all = append(all, k.describe(&known[i]))
		}
	}
	return all
}

// isForeign reports whether a snapshot is of an earlier VM with this name. A deleted snapshot is
// never foreign, so that its deletion stays known, whichever VM it belonged to.
func (k *Disks) isForeign(s *disk.Saved) bool {
	return !s.Deleted && k.Identity().Disowns(s.VM, s.Time)
}

func (k *Disks) describe(s *disk.Saved) api.Snapshot {
	a := api.Snapshot{Name: s.Name, Time: s.Time, Frozen: s.Frozen, Note: s.Note, Memory: s.Memory != nil, Nodes: slices.Clone(s.Nodes)}
	a.Foreign = k.isForeign(s)
	files, err := k.layout.SavedFiles(s)
	if err == nil {
		a.Nodes = append([]string{k.Host}, a.Nodes...)
	}
	for _, part := range s.Parts() {
		a.Bytes += part.Bytes
	}
	for i, d := range s.Disks {
		at := api.SnapshotDisk{Disk: d.Disk, Size: d.Size, Format: d.Format}
		if err == nil {
			at.Path = files[i]
		}
		a.Disks = append(a.Disks, at)
	}
	return a
}

// Take saves what the VM's disks hold at one moment. For a protected VM, it returns when the other
// host has the snapshot as well.
func (r *Requests) Take(ctx context.Context, req api.SnapshotRequest, tell func(api.SnapshotProgress)) (*api.Snapshot, error) {
	if err := r.checkSnapshotsHere(); err != nil {
		return nil, err
	}
	if err := r.beginSaving(); err != nil {
		return nil, err
	}
	defer r.saving.Unlock()
	s := disk.Saved{Format: disk.SavedFormat, ID: rand.Text(), VM: r.Identity().String(), Name: cmp.Or(req.Name, r.nameOf(time.Now(), ""))}
	if err := r.layout.MayBeNamed(s.Name); err != nil {
		return nil, err
	}
	if r.QEMU() == nil && req.Memory {
		return nil, errors.New("the VM does not run, so it has no memory to save: leave --memory out")
	}
	protectedBefore := r.findProtectedSession()
	err := r.take(ctx, &s, req, tell)
	if err == nil {
		// Keep turns the copied files into a listed snapshot.
		err = r.layout.Keep(&s)
	}
	if err != nil {
		r.layout.Discard(&s)
		return nil, err
	}
	missing := ""
	// Saving the memory has ended the protection, see memory.go.
	if protectedBefore != nil && req.Memory {
		tell(api.SnapshotProgress{What: "waiting until the VM is protected again"})
		if err := r.askWithRetries(ctx, pair.OpProtect, always); err != nil {
			r.Log.Warn().Err(err).Msg("the VM is not protected yet")
		}
	}
	if err := r.share(ctx, tell); err != nil {
		if ctx.Err() != nil { // the caller no longer wants the snapshot
			return nil, errors.Join(ctx.Err(), r.layout.Delete(s))
		}
		missing = sentence(err)
		r.Log.Warn().Err(err).Msg("the snapshot is not on the other host yet")
		r.Go(func() { r.ShareLater(r.findProtectedSession()) })
	}
	timeline.Tell(r.Ctx, timeline.Fact{Kind: timeline.SnapshotTaken, Detail: s.Name}, "snapshot "+s.Name+" of the "+describeContent(&s)+" was taken")
	stored, err := r.layout.Find(s.Name)
	if err != nil {
		return nil, err
	}
	a := r.describe(stored)
	// If both hosts have this snapshot, the error was about another one.
	if a.Missing = missing; len(a.Nodes) > 1 {
		a.Missing = ""
	}
	return &a, nil
}

// take copies the VM's disks as they are at one moment, and its memory if req asks for that.
func (r *Requests) take(ctx context.Context, s *disk.Saved, req api.SnapshotRequest, tell func(api.SnapshotProgress)) (err error) {
	var memory *memoryFile
	// at, if set, chooses the moment at which the disks are captured: the pause that ends the
	// saving of the memory.
	var at platform.Moment
	if req.Memory {
		var end func()
		ctx, end = r.mayGiveUp(ctx)
		defer end()
		defer func() {
			if err != nil && errors.Is(context.Cause(ctx), errHostEnds) {
				err = errHostEnds
			}
		}()
		if memory, err = r.openMemory(ctx, s); err != nil {
			return err
		}
		defer memory.Close()
		if err := r.endProtection(ctx); err != nil {
			return err
		}
		defer r.Post(pair.Saving{})
		at = func(ctx context.Context, qemu *platform.Running, take func(context.Context) error) error {
			return memory.save(ctx, qemu, take, tell)
		}
	}
	return r.Backups.Backup(ctx, api.BackupRequest{NoFreeze: req.NoFreeze}, at, func(b *api.BackupSnapshot) error {
		s.Time, s.Frozen, s.Note = b.Time, b.Frozen, b.Note
		if memory != nil {
			r.Post(pair.Saving{}) // the VM is protected again while the disks are copied
			if err := memory.complete(tell); err != nil {
				return err
			}
		}
		if err := r.copySnapshot(ctx, s, b, tell); err != nil {
			return err
		}
		return r.Backups.Progress(b.ID, api.BackupProgress{Phase: api.BackupComplete})
	})
}

func describeContent(s *disk.Saved) string {
	if s.Memory != nil {
		return "memory and the disks"
	}
	return "disks"
}

// nameOf returns an unused name for a snapshot of that time.
func (k *Disks) nameOf(at time.Time, prefix string) string {
	name := prefix + at.Format("2006-01-02-150405")
	if k.layout.MayBeNamed(name) != nil {
		name += at.Format(".000000000")
	}
	return name
}

// copySnapshot copies what QEMU offers of the VM's disks.
func (r *Requests) copySnapshot(ctx context.Context, s *disk.Saved, b *api.BackupSnapshot, tell func(api.SnapshotProgress)) error {
	sock, stop, err := r.readSnapshot(b.ID)
	if err != nil {
		return err
	}
	defer stop()
	find := func(i int) api.BackupDisk {
		return b.Disks[slices.IndexFunc(b.Disks, func(d api.BackupDisk) bool { return d.Disk == i })]
	}
	source := func(i int) string { return fmt.Sprintf("nbd+unix:///%s?socket=%s", find(i).Export, sock) }
	err = r.layout.Save(ctx, s, source, func(i int, done, total int64) {
		tell(api.SnapshotProgress{What: fmt.Sprintf("copying disk %d", i), Done: done, Total: total})
		// The status shows this progress.
		_ = r.Backups.Progress(b.ID, api.BackupProgress{Disk: i, Phase: api.BackupCopying, Done: done, Total: total})
	})
	for n, d := range s.Disks { // the images of a VM that is off grow only at its next start
		s.Disks[n].Size = find(d.Disk).Size
	}
	if err != nil && r.layout.SnapshotFull() {
		err = fmt.Errorf("%w: make room in %s, or take the snapshot at a quieter time", disk.ErrNoSnapshotRoom, r.layout.Dir)
	}
	return err
}

// readSnapshot opens a unix socket at which qemu-img finds a backup's snapshot. QEMU's own socket
// would make the VM wait for a slow reader.
func (r *Requests) readSnapshot(id string) (sock string, stop func(), err error) {
	join, err := r.Backups.Reader(id)
	if err != nil {
		return "", nil, err
	}
	return netconn.ServePrivate("colod-snapshot-", func(conn net.Conn) {
		if err := join(conn); err != nil {
			r.Log.Debug().Err(err).Msg("qemu-img no longer reads the snapshot")
		}
	})
}

// Delete removes a snapshot from all hosts. A host that cannot be reached deletes it when it next
// runs the secondary.
func (r *Requests) Delete(ctx context.Context, name string) error {
	if err := r.checkSnapshotsHere(); err != nil {
		return err
	}
	if err := r.beginSaving(); err != nil {
		return err
	}
	defer r.saving.Unlock()
	s, err := r.layout.Find(name)
	if err != nil {
		return err
	}
	if err := r.refuseNeeded(*s); err != nil {
		return err
	}
	if err := r.layout.Delete(*s); err != nil {
		return err
	}
	if err := r.share(ctx, func(api.SnapshotProgress) {}); err != nil {
		r.Log.Warn().Err(err).Msg("the other host deletes the snapshot later")
		r.Go(func() { r.ShareLater(r.findProtectedSession()) })
	}
	timeline.Tell(r.Ctx, timeline.Fact{Kind: timeline.SnapshotDeleted, Detail: name}, "snapshot "+name+" was deleted")
	return nil
}

// findProtectedSession returns the session if this host is the primary of a protected VM, and
// otherwise nil.
func (r *Requests) findProtectedSession() *Session {
	state, role, _ := r.Where()
	if role != pair.Primary || state != pair.Protected && state != pair.Checkpointing {
		return nil
	}
	return r.Session()
}

// Image opens the image of one disk of a snapshot for reading.
func (r *Requests) Image(name string, index int) (*os.File, error) {
	if err := r.checkSnapshotsHere(); err != nil {
		return nil, err
	}
	s, err := r.layout.Find(name)
	if err != nil {
		return nil, err
	}
	files, err := r.layout.SavedFiles(s)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(s.Disks, func(d disk.SavedDisk) bool { return d.Disk == index })
	if at < 0 {
		return nil, fmt.Errorf("snapshot %s has no disk %d", name, index)
	}
	return os.Open(files[at])
}
