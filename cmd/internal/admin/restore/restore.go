// Package restore brings a VM back from a backup: into the VM that this host has, or as a new VM on
// two hosts.
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/cmd/internal/admin/backup"
	"colod/cmd/internal/admin/protect"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/internal/exitcode"
	"colod/internal/util/termsafe"
)

// Options are the flags of colod restore.
type Options struct {
	protect.Options      // for a VM that this host does not have
	Force           bool // accept a backup that is damaged, or that is of another VM
}

// Result is what colod restore answers with --json.
type Result struct {
	VM       string         `json:"pair"`
	Backup   *backup.Backup `json:"backup"`
	Notes    []string       `json:"notes"`
	New      bool           `json:"new"`                // this host did not have the VM
	Config   string         `json:"config,omitempty"`   // its entry for colod.yaml, if it is new
	Restored bool           `json:"restored"`           // false with --check
	Replaced *api.Snapshot  `json:"replaced,omitempty"` // the disks that the VM had before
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
	return &Job{VM: name, Notes: []string{}, o: o, user: user}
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
	st, unreached := r.o.Daemon.FetchStatus(ctx)
	if unreached == nil {
		if at := slices.IndexFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == r.VM }); at >= 0 {
			return r.restoreExisting(ctx, path, &st.Pairs[at], true)
		}
		switch elsewhere, err := r.o.Daemon.FindVMStatus(ctx, r.VM); {
		case err == nil:
			return r.restoreExisting(ctx, path, &elsewhere.Pairs[0], false)
		case !errors.As(err, new(client.UnknownVMError)):
			unreached = err // another host may have the VM
		}
	}
	if r.Backup, err = backup.Open(path, r.VM); err != nil {
		return unchanged(err)
	}
	var known []api.PairStatus
	if unreached == nil {
		known = st.Pairs
	}
	if err := r.checkNewest(known...); err != nil {
		return unchanged(err)
	}
	if r.o.Check && errors.Is(unreached, api.ErrUnreachable) {
		r.note("colod does not run here, so only the backup was checked")
		if err := r.checkBackup(ctx); err != nil {
			return err
		}
		return r.user.ConfirmPlan(ctx, "")
	}
	if unreached != nil {
		return unchanged(unreached)
	}
	r.New = true
	return r.restoreNew(ctx)
}

// checkNewest refuses a backup that colod has chosen as the newest, if the hosts know of a later
// one in another directory or on another host. A check only notes that, because it changes nothing.
func (r *Job) checkNewest(known ...api.PairStatus) error {
	b := r.Backup
	if !b.IsChosen {
		return nil
	}
	for _, dir := range b.Unfinished {
		r.note("a later backup, %s, is not finished", dir)
	}
	// The directories above a backup's own differ if the series was copied, or is mounted
	// elsewhere.
	shorten := func(path string) string { return filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path)) }
	for _, vm := range known {
		last := vm.NewestBackup
		if vm.Pair == b.VM && last != nil && last.Time.After(b.Time) && shorten(last.Path) != shorten(b.Disks[0].Path) {
			err := fmt.Errorf("the last backup of %s is elsewhere: host %s wrote %s at %s; name that one, or the older %s",
				vm.Pair, termsafe.Line(last.Node), termsafe.Line(last.Path), last.Time.Local().Format(time.DateTime), termsafe.Line(b.Disks[0].Path))
			if !r.o.Check {
				return err
			}
			r.note("%v", err)
		}
	}
	return nil
}

// inheritIdentity makes the VM the one that the backup is of, so that the earlier backups count as
// its own. The VM is restored whether this works or not.
func (r *Job) inheritIdentity(ctx context.Context) {
	if r.Backup.VM != r.VM { // under another name, it is a new VM beside the original
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	st, err := r.o.Daemon.FindVMStatus(ctx, r.VM)
	if err == nil && st.Pairs[0].Identity == nil && r.Backup.VMID == "" {
		return // neither has an ID
	}
	if err == nil {
		// A backup without an ID confirms the present one, so that older backups count as the VM's.
		id := cmp.Or(r.Backup.VMID, st.Pairs[0].Identity.String())
		_, err = r.o.Daemon.NewClient().ChangeSite(ctx, api.SiteChange{Pair: r.VM, RestoredID: id})
	}
	if err != nil {
		r.note("the VM did not get the ID of the backup, so its earlier backups count as another VM's: %v", err)
		r.user.ShowStep("identity", r.Notes[len(r.Notes)-1])
	}
}

func (r *Job) note(format string, a ...any) { r.Notes = append(r.Notes, fmt.Sprintf(format, a...)) }

func (r *Job) progress(doing string) func(*backup.Disk, int64) {
	return func(d *backup.Disk, done int64) { r.user.ShowDisk(doing, d, done) }
}

// checkBackup reads the whole backup, and refuses a damaged one unless the restore is forced.
func (r *Job) checkBackup(ctx context.Context) error {
	err := r.Backup.Check(ctx, r.progress("checking"))
	r.user.EndCopy()
	switch damaged := errors.As(err, new(backup.DamageError)); {
	case damaged && r.o.Force:
		r.note("the VM may get wrong data: %v", err)
	case damaged:
		return unchanged(fmt.Errorf("%w; choose another backup, or restore what can be read with --force", err))
	case err != nil:
		return unchanged(err)
	case !r.Backup.Disks[0].Verified:
		r.note("the backup has no checksums: only its structure was checked")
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

// restoreExisting has the primary's host exchange the VM's disks, as in a rollback. isHere says
// that this host has the VM.
func (r *Job) restoreExisting(ctx context.Context, path string, st *api.PairStatus, isHere bool) (err error) {
	identity := st.Identity
	present, err := r.o.Daemon.NewClient().CheckRestore(ctx, r.VM, api.RestoreRequest{})
	if err != nil {
		if !r.o.Check { // a check is to tell of the backup in any case
			return unchanged(err)
		}
		present = nil
	}
	vm := backup.NewOwner(identity, present)
	if r.Backup, err = backup.OpenFor(path, r.VM, &vm); err != nil {
		return unchanged(err)
	}
	if err := r.checkNewest(*st); err != nil {
		return unchanged(err)
	}
	foreign, inherits, err := r.checkOwner(vm, present != nil && present.NoImages)
	if err != nil {
		return unchanged(err)
	}
	places, err := r.placeDisks(vm.Config, foreign)
	if err != nil {
		return unchanged(err)
	}
	// The first question spares the reading of a backup that does not fit. The second knows its
	// size. A check is to tell of the backup in any case.
	if _, err := r.o.Daemon.NewClient().CheckRestore(ctx, r.VM, r.selectDisks(places).Request()); err != nil && !r.o.Check {
		return unchanged(err)
	}
	if err := r.checkBackup(ctx); err != nil {
		return err
	}
	selected := r.selectDisks(places)
	present, err = r.o.Daemon.NewClient().CheckRestore(ctx, r.VM, selected.Request())
	if err != nil {
		return r.refuseChecked(err)
	}
	if differs := differences(r.Backup.Machine, present); len(differs) > 0 {
		r.note("the VM keeps its present configuration; the backup has %s", strings.Join(differs, ", "))
	}
	var lostCDs []string
	if present.NoImages && !foreign {
		lostCDs = r.selectLostCDs(vm.Config, isHere)
	}
	plan := r.VM + " will be shut down, and starts with these disks. Its present disks are kept as a snapshot.\n"
	if err := r.user.ConfirmPlan(ctx, plan); err != nil || r.o.Check {
		return err
	}
	for _, cd := range lostCDs {
		if err := writeNewFile(cd, r.Backup.Machine.CDROMs[cd]); err != nil {
			return fmt.Errorf("restore the CD image %s: %w", cd, err)
		}
	}
	if inherits { // first, because the daemon completes a restore also without this command
		r.inheritIdentity(ctx)
	}
	r.Replaced, err = r.o.Daemon.NewClient().Restore(ctx, r.VM, selected.Request(), func(w io.Writer) error {
		defer r.user.EndCopy()
		return selected.Send(ctx, w, r.progress("sending"))
	}, r.user.ShowExchange)
	r.user.EndCopy()
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted; if the VM was being shut down already, colod completes the restore: see colod status")
	case err != nil:
		return err
	}
	return r.finish(fmt.Sprintf("the disks are those of the backup; to undo this: colod snapshot rollback %s %s", r.VM, termsafe.Line(r.Replaced.Name)))
}

// checkOwner refuses the backup of another VM, unless that is forced. After a total loss, hosts
// that were set up from their old files have a VM with a new ID, the old MAC address and no images.
// That VM inherits the identity in the backup.
func (r *Job) checkOwner(vm backup.Owner, noImages bool) (foreign, inherits bool, err error) {
	b := r.Backup
	var whose string
	switch {
	case r.isRenamed():
		whose = termsafe.Line(b.VM)
	case !vm.IsForeign(b):
		return false, false, nil
	case noImages && vm.SharesMAC(b.Owner):
		return false, true, nil
	default:
		whose = fmt.Sprintf("another VM with this name (%s), and not of this one (%s)", b.Owner, vm)
	}
	if !r.o.Force {
		return true, false, fmt.Errorf("this is a backup of %s; if %s is to get its disks, add --force", whose, r.VM)
	}
	r.note("this is a backup of %s", whose)
	return true, false, nil
}

// differences lists what the VM saw at the time of the backup, and does not see now.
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
