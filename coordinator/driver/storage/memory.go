package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/qmp/disk"
)

// A snapshot can include the VM's memory, from the same moment as its disks. QEMU cannot write the
// memory to a file and to another host at the same time. So the VM runs unprotected while its
// memory is saved. At the end it is paused for a moment, for the rest of the memory and for the
// disks. Then it is protected again, while the snapshot's disks are still being copied.
//
// r.layout manages the files of the VM's disks and snapshots on this host, and a disk.Saved
// describes one snapshot. snapshots.go takes the snapshot, and calls the functions here.

// endProtection leaves the VM unprotected, until an event pair.Saving reports that its memory is no
// longer being saved.
func (r *Requests) endProtection(ctx context.Context) error {
	r.Post(pair.Saving{On: true})
	// OpAlone asks the pair machine, which decides what this host does with the VM, to end the
	// secondary. That is refused for a VM that is paused.
	err := r.AskIf(ctx, pair.Ask{Op: pair.OpAlone, Why: "its memory is being saved for a snapshot"}, func(m *pair.Machine) error {
		if m.Paused() || m.HeldStill() {
			return errors.New("the VM is paused: resume it first")
		}
		return nil
	})
	if err != nil {
		r.Post(pair.Saving{})
	}
	return err
}

// errHostEnds ends a snapshot with the VM's memory: the VM has to be copied to another host
// instead.
var errHostEnds = errors.New("the snapshot was cancelled, because this host is being shut down: take it again on the VM's new host")

// mayGiveUp returns a context that StopSaving can cancel until end is called.
func (r *Requests) mayGiveUp(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	giveUp := context.CancelFunc(func() { cancel(errHostEnds) })
	r.giveUp.Store(&giveUp)
	return ctx, func() { r.giveUp.Store(nil); cancel(nil) }
}

// StopSaving cancels the saving of the VM's memory, because this host is being shut down.
func (r *Requests) StopSaving() {
	if giveUp := r.giveUp.Load(); giveUp != nil {
		(*giveUp)()
	}
}

// memoryFile is the file with the memory of a snapshot.
type memoryFile struct {
	*os.File
	of     *disk.SavedMemory
	paused time.Duration // how long the VM was paused
}

// openMemory creates the file for the VM's memory. It fails if the memory cannot be saved, or if
// there is no room for it.
func (r *Requests) openMemory(ctx context.Context, s *disk.Saved) (*memoryFile, error) {
	vm, err := r.DescribeVM()
	if err != nil {
		return nil, err
	}
	qemu := r.QEMU()
	if qemu == nil {
		return nil, platform.ErrQEMUGone
	}
	if q, err := qemu.QMP(); err == nil { // saving ends with a pause
		if err := r.layout.AwaitCommit(ctx, q); err != nil {
			return nil, err
		}
	}
	size, _, err := qemu.Size(ctx)
	if err != nil {
		return nil, err
	}
	f, err := r.layout.SaveMemory(s, size+size/4) // some of the memory is written twice
	if err != nil {
		return nil, err
	}
	s.Memory.VM = vm
	return &memoryFile{File: f, of: s.Memory}, nil
}

// save writes the VM's memory, and calls take to capture the disks at the same moment.
func (f *memoryFile) save(ctx context.Context, qemu *platform.Running, take func(context.Context) error, tell func(api.SnapshotProgress)) error {
	tell(api.SnapshotProgress{What: "saving the memory; the VM runs, and is not protected meanwhile"})
	stop, done := make(chan struct{}), make(chan struct{})
	defer func() { close(stop); <-done }()
	go func() {
		defer close(done)
		t := time.NewTicker(time.Second)
		defer t.Stop()
		for {
			select {
			case <-stop:
				return
			case <-t.C:
				if c := qemu.FirstCopy(); c != nil && c.Total > 0 {
					tell(api.SnapshotProgress{What: "saving the memory", Done: c.Total - c.Left, Total: c.Total})
				}
			}
		}
	}()
	var err error
	f.paused, err = qemu.SaveState(ctx, f, take)
	return err
}

// complete writes the file out to the host's disk.
func (f *memoryFile) complete(tell func(api.SnapshotProgress)) error {
	tell(api.SnapshotProgress{What: fmt.Sprintf("the VM was paused for %d ms; writing its memory out to the disk", f.paused.Milliseconds())})
	err := f.Sync()
	if st, serr := f.Stat(); serr == nil {
		f.of.Size = st.Size()
	}
	return err
}

// GoesOn returns the saved memory from which the VM resumes if it is started now: the VM's
// description, and the file. It returns nil if the VM boots. It is called once for each start.
func (k *Disks) GoesOn() (vm json.RawMessage, file string) {
	if !k.Replicates() {
		return nil, ""
	}
	s, file, err := k.layout.TakeMemory()
	if err != nil {
		k.Boots(err)
	}
	if s == nil {
		return nil, ""
	}
	return s.Memory.VM, file
}

// Boots notes why the VM boots, although it was to resume from the memory of a snapshot.
func (k *Disks) Boots(why error) {
	text := sentence(why)
	k.booted.Store(&text)
	k.Say("the VM boots from the disks of the snapshot, because it cannot resume from its memory: " + text)
}
