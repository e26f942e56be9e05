// Package backup offers the disks of a VM as they are at one moment, for whoever reads them.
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
	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/coordinator/tally"
	"colod/internal/util/bounded"
	"colod/internal/vmid"
	"colod/qmp"
	"colod/qmp/agent"
	"colod/qmp/disk"
)

// Options are what the backups of a guest know of its pair.
type Options struct {
	Pair, Node string
	VMDir      string       // run directory of the guest's VM
	Sock       string       // of the server of snapshots in the guest's QEMU; "": the one of the VM in VMDir
	Layout     *disk.Layout // nil: the guest has no disks of colod's
	Log        zerolog.Logger

	Config      *config.Pair
	OutcomePath string                // of the file that keeps how the last regular backup ended
	Age         *statedir.BackupWatch // is told of each outcome; may be nil

	Identity    func() *vmid.VMIdentity // of the VM; returns nil while it is not known
	Record      func() arbiter.Record   // as the pair knows it
	CheckImages func() error            // says why the images here are not the disks of the stopped VM

	Ctx context.Context // ends with the pair's driver
	Go  func(func())    // runs what the driver waits for at its end

	VM     func() *platform.Running // that runs here; nil: none
	Turns  platform.Turns           // of those who work on it
	Where  func() (state pair.State, role pair.Role, why string)
	Agent  func() *agent.Client // of the guest that clients reach; nil: none
	Stands func() string        // why the guest does not run; "" if it does
}

// Backups are those of a guest. There is one at a time.
type Backups struct {
	Options
	now atomic.Pointer[backup] // nil: none is under way

	freezing sync.Mutex                   // held while a backup has the guest frozen, or the remains of one are undone
	frozen   atomic.Pointer[agent.Client] // of a guest whose file systems it does not release after a backup; nil: there is none

	noting  sync.Mutex // held while an outcome is written
	outcome atomic.Pointer[savedOutcome]
}

// backup is a snapshot of the guest's disks that somebody reads.
type backup struct {
	api.BackupSnapshot
	began  time.Time
	vm     *platform.Running
	ctx    context.Context
	cancel context.CancelCauseFunc

	stop    uint64                 // see findStop; 0 for a VM that runs
	offered atomic.Pointer[string] // socket at which the images of a stopped VM are read

	progress atomic.Pointer[api.BackupProgress]
	rate     tally.Rate
}

// turnWait is how long a backup waits for the one before.
const turnWait = 5 * time.Second

var (
	// errComplete ends a backup whose reader has all that it wants.
	errComplete = errors.New("the backup is complete")
	errOver     = errors.New("there is no such backup, or it has ended")
	errVMEnded  = api.WithCode(api.CodeTemporary, errors.New("the VM's QEMU on this host has ended, and the backup with it; start the backup again"))
	errEnlarged = api.WithCode(api.CodeTemporary, errors.New("the VM's disks are being enlarged; start the backup again"))
)

func (k *Backups) replicates() bool { return k.Layout != nil && k.Layout.Replicates() }

// findSocket returns the socket of QEMU's one NBD server, which comparisons of the disks use too. Each VM has another name for it.
func (k *Backups) findSocket() string {
	if k.Sock != "" {
		return k.Sock
	}
	return qmp.Socket(k.VMDir, qmp.FileSnapshot)
}

// Backup takes a snapshot of the guest's disks and gives it to begun. It returns when the reader says that the backup is complete, or
// with the reason why it is not. The snapshot is taken in the given moment; nil: while the guest runs, with its file systems frozen.
func (k *Backups) Backup(ctx context.Context, req api.BackupRequest, at platform.Moment, begun func(*api.BackupSnapshot) error) error {
	state, role, why := k.Where()
	vm := k.VM()
	var stop uint64
	if at == nil && state == pair.Stopped {
		stop = k.findStop()
	}
	switch {
	case !k.replicates():
		return api.WithCode(api.CodeNoDisks, errors.New("colod manages no disks of this VM: only the disks that its configuration lists under disks can be backed up"))
	case stop != 0:
	case role != pair.Speaker || vm == nil:
		return api.WithCode(api.CodeTemporary, fmt.Errorf("the VM does not run on host %s; %s", k.Node, state.Describe(why)))
	case state == pair.Syncing:
		return api.WithCode(api.CodeTemporary, errors.New("the VM is being copied to the other host; a backup can begin when the VM is protected, see colod status"))
	}
	b := &backup{BackupSnapshot: api.BackupSnapshot{ID: rand.Text(), Pair: k.Pair, Node: k.Node, Machine: true}, began: time.Now(), vm: vm, stop: stop}
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	defer b.cancel(nil)
	// One that has just ended is still being taken out of QEMU.
	for limit := time.Now().Add(turnWait); !k.now.CompareAndSwap(nil, b); {
		if time.Now().After(limit) {
			return api.WithCode(api.CodeTemporary, errors.New("another backup of this VM is under way, see colod status"))
		}
		if err := bounded.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	if stop != 0 {
		defer k.now.Store(nil)
		return k.backUpStopped(ctx, b, begun)
	}
	defer func() {
		// Only the next backup waits for that. The reader of this one is told the reason of its end first.
		k.Go(func() {
			// What is left behind when colod ends, the next one removes.
			_ = k.Turns(0, func(t platform.Turn) { k.drop(t, vm) })
			k.now.Store(nil)
		})
	}()
	if err := k.take(b, req, at); err != nil {
		return cmp.Or(b.left(ctx), err)
	}
	k.Log.Info().Bool("frozen", b.Frozen).Msg("a backup of the disks has begun")
	if err := begun(&b.BackupSnapshot); err != nil {
		return err
	}
	go func() {
		select {
		case <-b.ctx.Done():
		case <-vm.Died():
		case <-vm.Quit:
		}
		b.cancel(errVMEnded)
	}()
	return b.await(ctx)
}

// await returns when the reader has all that it wants, or with the reason why it has not.
func (b *backup) await(ctx context.Context) error {
	<-b.ctx.Done()
	if cause := context.Cause(b.ctx); !errors.Is(cause, errComplete) {
		return cmp.Or(b.left(ctx), cause)
	}
	return nil
}

// left is what is known of a backup whose reader has gone without a word.
func (b *backup) left(ctx context.Context) error {
	if ctx.Err() == nil || context.Cause(b.ctx) != context.Cause(ctx) {
		return nil
	}
	return errors.New("the backup was interrupted before it was complete; start it again")
}

func (k *Backups) take(b *backup, req api.BackupRequest, at platform.Moment) error {
	l := k.Layout
	if err := k.step(b, l.DropSnapshot); err != nil { // what an earlier colod left
		return err
	}
	if err := l.MakeKept(b.ctx); err != nil {
		return err
	}
	var err error
	if at != nil {
		err = at(b.ctx, b.vm, func(context.Context) error { return k.takePaused(b) })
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

// takePaused is for a guest that is paused at the end of a migration.
func (k *Backups) takePaused(b *backup) error {
	return k.step(b, func(ctx context.Context, q disk.QMP) error {
		b.Time = time.Now()
		return k.Layout.SnapshotPaused(ctx, q, k.findSocket())
	})
}

// takeRunning has the guest's file systems frozen only between two turns at the VM, and only for the second.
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

func (k *Backups) step(b *backup, step func(context.Context, disk.QMP) error) error {
	err := k.Turns.Step(b.ctx, b.vm, func(ctx context.Context, q *qmp.Monitor) error { return step(ctx, q) })
	if errors.Is(err, platform.ErrVMGone) || errors.Is(err, qmp.ErrClosed) {
		return errVMEnded
	}
	return err
}

// Drop removes what a backup needed, also from the present VM, if there is one.
func (k *Backups) Drop(t platform.Turn) { k.drop(t, t.VM) }

func (k *Backups) drop(t platform.Turn, vm *platform.Running) {
	if !k.replicates() {
		return
	}
	if t.VM != vm || vm == nil {
		if err := k.Layout.ForgetSnapshot(); err != nil {
			k.Log.Warn().Err(err).Msg("what a backup needed is not wholly removed")
		}
		return
	}
	q, err := vm.QMP()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.StepTimeout)
	defer cancel()
	err = k.Layout.DropSnapshot(ctx, q)
	if err != nil {
		select {
		case <-vm.Died(): // meanwhile: nobody uses the files any more
			err = k.Layout.ForgetSnapshot()
		case <-time.After(time.Second): // its monitor closes before its end is known
		}
	}
	if err != nil {
		k.Log.Warn().Err(err).Msg("what a backup needed is not wholly removed")
	}
}

// Enlarged ends the present backup, whose snapshot is gone when the guest's disks are enlarged.
func (k *Backups) Enlarged() {
	if b := k.now.Load(); b != nil {
		b.cancel(errEnlarged)
	}
}

// named is the present backup, if that is its name.
func (k *Backups) named(id string) (*backup, error) {
	b := k.now.Load()
	if b == nil || b.ID != id || b.ctx.Err() != nil {
		return nil, errOver
	}
	return b, nil
}

// Reader returns what joins a client with the snapshot of a backup, until either closes.
func (k *Backups) Reader(id string) (func(io.ReadWriteCloser) error, error) {
	b, err := k.named(id)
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

// Progress notes for the status how far the reader is, and ends the backup when the reader has done so.
func (k *Backups) Progress(id string, p api.BackupProgress) error {
	b, err := k.named(id)
	if err != nil {
		return err
	}
	was := b.progress.Swap(&p) // also the last phase: the status has it until the snapshot is out of QEMU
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

// Status is that of the backup under way; nil if there is none.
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
