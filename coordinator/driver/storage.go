package driver

import (
	"context"
	"path/filepath"

	"colod/coordinator/driver/backup"
	"colod/coordinator/driver/storage"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
)

// This file connects the driver with the packages storage and backup, which manage the VM's disks.
// These packages do not import the driver, so they get functions from it.
//
// The history says which host wrote the disks in which period (identity.go). The Book has this
// host's record of each image file (package images). A wish is a stored request to restart the VM
// (wish.go). A host is replaced if another machine has taken its name.

// openDisks creates the parts that manage the VM's disks and backups, and gives them what they need
// of the driver.
func (d *Driver) openDisks(history identity.History) {
	d.disks.Disks = storage.New(storage.Options{
		VMConfig: d.cfg, Host: d.host, StateDir: d.stateDir, VMDir: d.dir, Log: d.log,
		Ctx: d.ctx, Go: d.watchers.Go, Save: func(job func()) { d.workers.disk.do(job) },
		QEMU: d.QEMU, Turns: d.giveTurn, Session: d.Sessions.disks,
		Post: d.post, Say: func(text string) { d.loop.box.post(func() { d.say(text) }) },
		Loop:      func(fn func(*pair.Machine)) { d.loop.box.post(func() { fn(d.loop.machine) }) },
		Enlarging: d.backups.Enlarged, Identity: d.identifyVM, IsPauseLong: d.isPauseLongAnyway,
		History: history, Publish: func(*identity.Images) { d.loop.box.post(func() { d.history.NoteImages(d.disks.Book.Report()) }) },
	})
	d.disks.RequestOptions = storage.RequestOptions{
		Where: d.where, Record: d.LastRecord, Released: func() error { return d.Custody.Free() }, Ask: d.Ask, Backups: &d.backups,
		DescribeVM: d.describeForSnapshot, Fits: d.checkSavedVM,
		Witness: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, d.witnessLimit)
			defer cancel()
			return d.witness.Ready(ctx, d.cfg.Name)
		},
		ReadWish: d.ReadWish,
		StoreWish: func(ctx context.Context, w restart.Wish, may func(*pair.Machine) error) error {
			w.Orderly = true // no rollback or restore kills a VM that is slow to shut down
			return d.StoreWish(ctx, w, may)
		},
		AskIf: func(ctx context.Context, a pair.Ask, may func(*pair.Machine) error) error {
			return d.askIf(ctx, a, func() error { return may(d.loop.machine) })
		},
	}
	age := &statedir.BackupWatch{
		Host: d.host, Path: filepath.Join(d.stateDir, "backup-ages", d.cfg.Name), Log: d.log, Identity: d.identifyVM, Outcome: d.backups.Outcome,
		IsDue: func() bool { return d.disks.Replicates() && d.isNightly() },
	}
	age.Load()
	d.backups.Options = backup.Options{
		VM: d.cfg.Name, Host: d.host, VMDir: d.dir, Layout: d.disks.Layout(), Log: d.log,
		Ctx: d.ctx, Go: d.watchers.Go, QEMU: d.QEMU, Turns: d.giveTurn, Where: d.where, Agent: d.Agent, Stands: d.explainPause,
		Config: d.cfg, OutcomePath: filepath.Join(d.stateDir, "backups", d.cfg.Name), Age: age,
		Identity: d.identifyVM, Record: d.LastRecord, CheckImages: d.checkImages,
	}
	d.backups.LoadOutcome()
}

// Disks returns the part that serves operators' requests about the VM's disks.
func (d *Driver) Disks() *storage.Requests { return &d.disks }

// Backups returns the part that makes the VM's backups.
func (d *Driver) Backups() *backup.Backups { return &d.backups }

// tellWorth tells the pair machine whether the images here are those with which the VM ran last. It
// does nothing while a QEMU has the images. Any goroutine may call it.
func (d *Driver) tellWorth(r witness.Record) {
	if d.QEMU() == nil {
		// The ownership record of another VM may have named these replaced hosts.
		replaced := statedir.ListReplaced(d.stateDir)
		d.loop.box.post(func() { d.history.NoteReplaced(replaced...) })
		if r.Ended && d.disks.Replicates() {
			d.disks.Book.NoteShutdown()
		}
		// The argument says whether the VM has run before. A new VM may begin with any image.
		d.post(d.disks.Worth(r.Generation > 1))
	}
}
