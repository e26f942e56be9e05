// Package restore brings a VM back from a backup: into the VM that this host has, or as a new VM on
// two hosts.
package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/admin/backup"
	"colod/internal/admin/exitcode"
	"colod/internal/admin/protect"
	"colod/internal/util/termsafe"
)

// Options are the flags of colod restore.
type Options struct {
	protect.Options      // for a VM that this host does not have
	Force           bool // accept a backup that is damaged, or that is of another VM
}

// Result is what colod restore answers with --json.
type Result struct {
	Pair     string         `json:"pair"`
	Backup   *backup.Backup `json:"backup"`
	Notes    []string       `json:"notes"`
	New      bool           `json:"new"`                // this node did not have the pair
	Config   string         `json:"config,omitempty"`   // its entry for colod.yaml, if it is new
	Restored bool           `json:"restored"`           // false with --check
	Replaced *api.Snapshot  `json:"replaced,omitempty"` // the disks that the guest had before
}

// User is whoever watches a restore and confirms it.
type User interface {
	protect.Reporter
	// ShowDisk reports how much of a disk is read. EndCopy removes what it has drawn.
	ShowDisk(doing string, d *backup.Disk, done int64)
	// ShowExchange reports the steps of the host that exchanges the disks.
	ShowExchange(api.SnapshotProgress)
	// ConfirmPlan shows the backup and what will happen. Unless the job is a check, it asks.
	ConfirmPlan(ctx context.Context, plan string) error
	// AwaitProtection returns when the new VM is protected.
	AwaitProtection(ctx context.Context, hosts *protect.Installer) error
	// ProtectImage does what colod protect does with a disk image.
	ProtectImage(image *protect.Source, o protect.Options) error
	// ShowOutcome reports a restore that has succeeded.
	ShowOutcome(text string) error
}

// Job is one run of colod restore.
type Job struct {
	Result
	o    Options
	user User
}

// NewJob returns a job for the VM with that name. It has not looked at anything yet.
func NewJob(name string, o Options, user User) *Job {
	return &Job{Result: Result{Pair: name, Notes: []string{}}, o: o, user: user}
}

// unchanged is the error of a restore that has ended before it changed anything.
func unchanged(err error) error {
	if errors.Is(err, context.Canceled) {
		err = exitcode.ErrInterrupted
	}
	return fmt.Errorf("nothing was changed: %w", err)
}

// Run restores the backup at path, or with Check only examines it.
func (r *Job) Run(ctx context.Context, path string) (err error) {
	if r.Backup, err = backup.Open(path, r.Pair); err != nil {
		return unchanged(err)
	}
	st, err := r.o.Daemon.FetchStatus(ctx)
	if r.o.Check && errors.Is(err, api.ErrUnreachable) {
		r.note("colod does not run here, so only the backup was checked")
		if err := r.checkBackup(ctx); err != nil {
			return err
		}
		return r.user.ConfirmPlan(ctx, "")
	}
	if err != nil {
		return unchanged(err)
	}
	if r.New = !slices.ContainsFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == r.Pair }); r.New {
		return r.restoreNew(ctx)
	}
	return r.restoreExisting(ctx)
}

func (r *Job) note(format string, a ...any) { r.Notes = append(r.Notes, fmt.Sprintf(format, a...)) }

func (r *Job) progress(doing string) func(*backup.Disk, int64) {
	return func(d *backup.Disk, done int64) { r.user.ShowDisk(doing, d, done) }
}

// checkBackup reads all of it.
func (r *Job) checkBackup(ctx context.Context) error {
	err := r.Backup.Check(ctx, r.progress("checking"))
	r.user.EndCopy()
	switch damaged := errors.As(err, new(backup.DamageError)); {
	case damaged && r.o.Force:
		r.note("the guest may get wrong data: %v", err)
	case damaged:
		return unchanged(fmt.Errorf("%w; choose another backup, or restore what can be read with --force", err))
	case err != nil:
		return unchanged(err)
	case !r.Backup.Disks[0].Verified:
		r.note("the backup is of an older release and has no checksums: only its structure was checked")
	}
	return nil
}

// refuseChecked is the error of hosts that cannot take a backup which checkBackup has accepted.
func (r *Job) refuseChecked(err error) error {
	if r.o.Check && !r.o.Force && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("the backup has passed its check, but cannot be restored now: %w", err)
	}
	return unchanged(err)
}

func (r *Job) finish(text string) error {
	r.Restored = true
	return r.user.ShowOutcome(text)
}

// restoreExisting has the primary's node exchange the guest's disks, as in a rollback.
func (r *Job) restoreExisting(ctx context.Context) error {
	if of := r.Backup.Pair; of != "" && of != r.Pair && !r.o.Force {
		return unchanged(fmt.Errorf("this is a backup of %s; if %s is to get its disks, add --force", termsafe.Line(of), r.Pair))
	}
	// The first question spares the reading of a backup that does not fit. The second knows its size.
	// A check is to tell of the backup in any case.
	if _, err := r.o.Daemon.NewClient().CheckRestore(ctx, r.Pair, r.Backup.Request()); err != nil && !r.o.Check {
		return unchanged(err)
	}
	if err := r.checkBackup(ctx); err != nil {
		return err
	}
	present, err := r.o.Daemon.NewClient().CheckRestore(ctx, r.Pair, r.Backup.Request())
	if err != nil {
		return r.refuseChecked(err)
	}
	if differs := differences(r.Backup.Machine, present); len(differs) > 0 {
		r.note("the guest keeps its present configuration; the backup has %s", strings.Join(differs, ", "))
	}
	plan := r.Pair + " will be shut down, and starts with these disks. Its present disks are kept as a snapshot.\n"
	if err := r.user.ConfirmPlan(ctx, plan); err != nil || r.o.Check {
		return err
	}
	r.Replaced, err = r.o.Daemon.NewClient().Restore(ctx, r.Pair, r.Backup.Request(), func(w io.Writer) error {
		defer r.user.EndCopy()
		return r.Backup.Send(ctx, w, r.progress("sending"))
	}, r.user.ShowExchange)
	r.user.EndCopy()
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted; if the guest was being shut down already, colod completes the restore: see colod status")
	case err != nil:
		return err
	}
	return r.finish(fmt.Sprintf("the disks are those of the backup; to undo this: colod rollback %s %s", r.Pair, termsafe.Line(r.Replaced.Name)))
}

// differences lists what the guest saw at the time of the backup, and does not see now.
func differences(then, now *api.BackupMachine) (all []string) {
	if then == nil {
		return nil
	}
	was, err1 := config.CheckPair("backup", []byte(then.Config))
	is, err2 := config.CheckPair("node", []byte(now.Config))
	if err1 != nil || err2 != nil {
		return []string{"a description that this colod cannot compare"}
	}
	facts := func(p *config.Pair) []string {
		var macs []string
		for _, card := range p.Cards() {
			macs = append(macs, card.MAC)
		}
		vm := &p.VM
		return []string{"mac " + strings.Join(macs, " "), "memory " + vm.Memory.String(), fmt.Sprint("smp ", vm.SMP), "machine " + vm.Machine,
			"cpu " + vm.CPU, "firmware " + vm.Firmware, "disk_bus " + vm.DiskBus, fmt.Sprintf("args %q", vm.Args)}
	}
	return slices.DeleteFunc(facts(was), func(fact string) bool { return slices.Contains(facts(is), fact) })
}
