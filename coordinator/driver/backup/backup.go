// Package backup offers a snapshot of a VM's disks to a reader, by NBD. The reader stores the data
// and reports its progress; this package is the daemon's half of a backup.
//
// The snapshot of a running VM is taken in the primary's QEMU (backup.go), while the guest agent
// keeps the file systems frozen (freeze.go). A VM that is shut down is read from its image files
// (stopped.go, images.go).
package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/health/tally"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/util/bounded"
	"colod/internal/vmid"
	"colod/qmp"
	"colod/qmp/agent"
	"colod/qmp/disk"
)

// This file runs a backup from its snapshot to its end. A "turn" is the right to work on the VM's
// QEMU, which the VM's driver gives to one task at a time (platform.Turns). The layout describes
// the VM's disks and their files on this host (disk.Layout). The pair machine is the state machine
// that decides this host's role for the VM (package pair).

// Options are what the backups of a VM need from the VM's driver.
type Options struct {
	// VM and Host are the names of the VM and of this host.
	VM, Host string
	VMDir    string       // QEMU's run directory
	Sock     string       // socket of QEMU's NBD server; "": the usual one in VMDir
	Layout   *disk.Layout // nil: colod manages no disks of the VM
	Log      zerolog.Logger

	Config      *config.Pair
	OutcomePath string                // file that stores the last regular backup's outcome
	Age         *statedir.BackupWatch // receives each outcome; may be nil

	Identity    func() *vmid.VMIdentity // returns nil while the VM's identity is not known
	Record      func() witness.Record   // the ownership record, as the pair machine knows it
	CheckImages func() error            // says why the images here are not the stopped VM's disks

	Ctx context.Context // ends with the VM's driver
	Go  func(func())    // starts a goroutine that the driver waits for when it ends

	QEMU   func() *platform.Running // returns the QEMU on this host; nil: there is none
	Turns  platform.Turns           // lets one task at a time work on that QEMU
	Where  func() (state pair.State, role pair.Role, why string)
	Agent  func() *agent.Client // returns the primary's guest agent; nil: there is none
	Stands func() string        // says why the VM is not running; "" if it runs
}

// Backups runs the backups of one VM, one at a time.
type Backups struct {
	Options
	now atomic.Pointer[backup] // nil: none is under way

	// freezing is held while a backup has the file systems frozen, and while the freeze of an
	// earlier backup is undone.
	freezing sync.Mutex
	// frozen is the guest agent that has failed to thaw the file systems after a backup; nil: there
	// is none.
	frozen atomic.Pointer[agent.Client]

	noting  sync.Mutex // held while an outcome is written
	outcome atomic.Pointer[savedOutcome]
}

// backup is one snapshot of the VM's disks, for as long as its reader needs it.
type backup struct {
	api.BackupSnapshot
	began  time.Time
	qemu   *platform.Running
	ctx    context.Context
	cancel context.CancelCauseFunc

	stop    uint64                 // see findStop; 0 for a VM that runs
	offered atomic.Pointer[string] // socket at which the images of a stopped VM are read

	progress atomic.Pointer[api.BackupProgress]
	rate     tally.Rate
}

// turnWait is how long a backup waits for the previous backup to end.
const turnWait = 5 * time.Second

var (
	// errComplete ends a backup whose reader has all that it wants.
	errComplete  = errors.New("the backup is complete")
	errOver      = errors.New("there is no such backup, or it has ended")
	errQEMUEnded = api.WithCode(api.CodeTemporary, errors.New("the VM's QEMU on this host has ended, and the backup with it; start the backup again"))
	errEnlarged  = api.WithCode(api.CodeTemporary, errors.New("the VM's disks are being enlarged; start the backup again"))
)

func (k *Backups) replicates() bool { return k.Layout != nil && k.Layout.Replicates() }

// findSocket returns the socket of QEMU's only NBD server, which comparisons of the disks use too.
// Its name differs from one QEMU to the next.
func (k *Backups) findSocket() string {
	if k.Sock != "" {
		return k.Sock
	}
	return qmp.Socket(k.VMDir, qmp.FileSnapshot)
}

// Backup takes a snapshot of the VM's disks and passes it to begun. It returns nil when the reader
// reports that the backup is complete, and otherwise the reason why the backup has ended.
//
// If at is not nil, it chooses the moment of the snapshot. Otherwise the snapshot is taken while
// the VM runs, with its file systems frozen if possible, or the images of a stopped VM are offered.
func (k *Backups) Backup(ctx context.Context, req api.BackupRequest, at platform.Moment, begun func(*api.BackupSnapshot) error) error {
	state, role, why := k.Where()
	qemu := k.QEMU()
	var stop uint64
	if at == nil && state == pair.Stopped {
		stop = k.findStop()
	}
	switch {
	case !k.replicates():
		return api.WithCode(api.CodeNoDisks, errors.New("colod manages no disks of this VM: only the disks that its configuration lists under disks can be backed up"))
	case stop != 0:
		// The VM was shut down on this host, so its images are read and no QEMU is needed.
	case role != pair.Primary || qemu == nil:
		return api.WithCode(api.CodeTemporary, fmt.Errorf("the VM does not run on host %s; %s", k.Host, state.Describe(why)))
	case state == pair.Syncing:
		return api.WithCode(api.CodeTemporary, errors.New("the VM is being copied to the other host; a backup can begin when the VM is protected, see colod status"))
	}
	b := &backup{ID: rand.Text(), Pair: k.VM, Node: k.Host, Machine: true, began: time.Now(), qemu: qemu, stop: stop}
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	defer b.cancel(nil)
	// The snapshot of a backup that has just ended may still be in QEMU. Wait for its removal.
	if err := bounded.PollFor(ctx, turnWait, 50*time.Millisecond, func() (bool, error) { return k.now.CompareAndSwap(nil, b), nil }); errors.Is(err, bounded.ErrLate) {
		return api.WithCode(api.CodeTemporary, errors.New("another backup of this VM is under way, see colod status"))
	} else if err != nil {
		return err
	}
	if stop != 0 {
		defer k.now.Store(nil)
		return k.backUpStopped(ctx, b, begun)
	}
	defer func() {
		// Only the next backup waits for the removal. This backup's reader gets the result first.
		k.Go(func() {
			// If colod ends before this is done, the next colod removes the remains.
			_ = k.Turns(0, func(t platform.Turn) { k.drop(t, qemu) })
			k.now.Store(nil)
		})
	}()
	if err := k.take(b, req, at); err != nil {
		return cmp.Or(b.explainInterruption(ctx), err)
	}
	k.Log.Info().Bool("frozen", b.Frozen).Msg("a backup of the disks has begun")
	if err := begun(&b.BackupSnapshot); err != nil {
		return err
	}
	go func() {
		select {
		case <-b.ctx.Done():
		case <-qemu.Died():
		case <-qemu.Quit:
		}
		b.cancel(errQEMUEnded)
	}()
	return b.await(ctx)
}

// await waits for the end of the backup. It returns nil if the reader has completed it, and
// otherwise the reason.
func (b *backup) await(ctx context.Context) error {
	<-b.ctx.Done()
	if cause := context.Cause(b.ctx); !errors.Is(cause, errComplete) {
		return cmp.Or(b.explainInterruption(ctx), cause)
	}
	return nil
}

// explainInterruption returns an error if the backup ended because the reader's request (ctx) did,
// and nil otherwise.
func (b *backup) explainInterruption(ctx context.Context) error {
	if ctx.Err() == nil || context.Cause(b.ctx) != context.Cause(ctx) {
		return nil
	}
	return errors.New("the backup was interrupted before it was complete; start it again")
}

// take creates the snapshot, offers it by NBD, and lists its disks in b.
func (k *Backups) take(b *backup, req api.BackupRequest, at platform.Moment) error {
	l := k.Layout
	if err := k.step(b, l.DropSnapshot); err != nil { // remains of an earlier colod
		return err
	}
	// Make the files that keep the snapshot's data when the VM overwrites it.
	if err := l.MakeKept(b.ctx); err != nil {
		return err
	}
	var err error
	if at != nil {
		err = at(b.ctx, b.qemu, func(context.Context) error { return k.takePaused(b) })
	} else {
		err = k.takeRunning(b, req)
	}
	if err != nil {
		return err
	}
	return k.step(b, func(ctx context.Context, q disk.QMP) error {
		all, err := l.OfferSnapshot(ctx, q, k.findSocket())
		for _, s := range all {
			b.Disks = append(b.Disks, api.BackupDisk{Disk: s.Disk, Size: s.Size, Export: s.Export})
		}
		return err
	})
}

// takePaused takes the snapshot of a VM that is paused at the end of a migration.
func (k *Backups) takePaused(b *backup) error {
	return k.step(b, func(ctx context.Context, q disk.QMP) error {
		b.Time = time.Now()
		return k.Layout.SnapshotPaused(ctx, q, k.findSocket())
	})
}

// takeRunning takes the snapshot of a running VM in two turns at its QEMU. The file systems are
// frozen only after the first turn, and only until the second has ended.
func (k *Backups) takeRunning(b *backup, req api.BackupRequest) error {
	l := k.Layout
	if err := k.step(b, l.PrepareSnapshot); err != nil {
		return err
	}
	thaw := func() string { return "" }
	if !req.NoFreeze {
		thaw, b.Note = k.freeze(b.ctx)
		b.Frozen = b.Note == ""
	}
	err := k.step(b, func(ctx context.Context, q disk.QMP) error {
		b.Time = time.Now()
		return l.TakeSnapshot(ctx, q)
	})
	if why := thaw(); why != "" {
		b.Frozen, b.Note = false, why
	}
	return err
}

// step runs one step of a backup in a turn at the backup's QEMU.
func (k *Backups) step(b *backup, step func(context.Context, disk.QMP) error) error {
	err := k.Turns.Step(b.ctx, b.qemu, func(ctx context.Context, q *qmp.Monitor) error { return step(ctx, q) })
	if errors.Is(err, platform.ErrQEMUGone) || errors.Is(err, qmp.ErrClosed) {
		return errQEMUEnded
	}
	return err
}

// Drop removes the files of a snapshot. If a QEMU runs here, it removes the snapshot from that QEMU
// too.
func (k *Backups) Drop(t platform.Turn) { k.drop(t, t.QEMU) }

func (k *Backups) drop(t platform.Turn, qemu *platform.Running) {
	if !k.replicates() {
		return
	}
	if t.QEMU != qemu || qemu == nil {
		if err := k.Layout.ForgetSnapshot(); err != nil {
			k.Log.Warn().Err(err).Msg("what a backup needed is not wholly removed")
		}
		return
	}
	q, err := qemu.QMP()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.StepTimeout)
	defer cancel()
	err = k.Layout.DropSnapshot(ctx, q)
	if err != nil {
		select {
		case <-qemu.Died(): // QEMU has ended meanwhile, so nothing uses the files any more
			err = k.Layout.ForgetSnapshot()
		case <-time.After(time.Second): // QEMU's monitor closes before its end is known
		}
	}
	if err != nil {
		k.Log.Warn().Err(err).Msg("what a backup needed is not wholly removed")
	}
}

// Enlarged ends the current backup, because enlarging the VM's disks destroys the snapshot.
func (k *Backups) Enlarged() {
	if b := k.now.Load(); b != nil {
		b.cancel(errEnlarged)
	}
}

// findBackup returns the current backup if it has this ID and has not ended.
func (k *Backups) findBackup(id string) (*backup, error) {
	b := k.now.Load()
	if b == nil || b.ID != id || b.ctx.Err() != nil {
		return nil, errOver
	}
	return b, nil
}

// Reader returns a function that connects an NBD client with the snapshot of a backup, until either
// side closes.
func (k *Backups) Reader(id string) (func(io.ReadWriteCloser) error, error) {
	b, err := k.findBackup(id)
	if err != nil {
		return nil, err
	}
	return func(client io.ReadWriteCloser) error {
		if sock := b.offered.Load(); sock != nil {
			return disk.ServeSnapshot(b.ctx, stoppedReader{client, func() error { return k.checkStillStopped(b) }}, *sock)
		}
		err := disk.ServeSnapshot(b.ctx, client, k.findSocket())
		if k.Layout.SnapshotFull() {
			b.cancel(fmt.Errorf("the backup has failed: %w: the VM has overwritten more during it than %s has room for; make room there, or back up at a quieter time",
				disk.ErrNoSnapshotRoom, k.Layout.Dir))
		}
		return err
	}, nil
}

// Progress notes the reader's progress for the status. It ends the backup if the reader reports
// completion or failure.
func (k *Backups) Progress(id string, p api.BackupProgress) error {
	b, err := k.findBackup(id)
	if err != nil {
		return err
	}
	// The last phase is stored too, because the status shows it until the snapshot is removed from
	// QEMU.
	was := b.progress.Swap(&p)
	switch p.Phase {
	case api.BackupComplete:
		b.cancel(errComplete)
		return nil
	case api.BackupFailed:
		b.cancel(errors.New(p.Error))
		return nil
	}
	if was == nil || was.Disk != p.Disk || was.Phase != p.Phase {
		b.rate.Reset()
	}
	b.rate.Note(time.Now(), p.Done)
	return nil
}

// Status returns the status of the current backup; nil if there is none.
func (k *Backups) Status() *api.BackupStatus {
	b := k.now.Load()
	if b == nil {
		return nil
	}
	st := &api.BackupStatus{Since: api.Moment(b.began)}
	if p := b.progress.Load(); p != nil {
		st.BackupProgress, st.Pace = *p, b.rate.Pace(p.Total)
	}
	return st
}
