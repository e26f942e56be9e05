// Package protect turns a VM of libvirt or Proxmox VE, or a disk image, into a VM that colod
// protects. It checks both hosts while the VM runs, and undoes its changes after a failure.
package protect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"colod/cmd/internal/admin/hypervisor"
	"colod/cmd/internal/admin/vmimport"
	"colod/internal/exitcode"
	"colod/internal/util/usertext"
)

// Options are the user's choices for a job. Most are flags of colod protect.
type Options struct {
	vmimport.Options
	With            string        // host for the secondary; empty for the only one that is up
	Memory          string        // such as 4G; empty for that of the VM
	SMP             int           // 0 for that of the VM
	ShutdownTimeout time.Duration // how long the VM may take to shut down
}

// Reporter shows the progress of a job.
type Reporter interface {
	// ShowStep announces a step. Programs read its name, people its text.
	ShowStep(name, text string)
	// ShowCopy reports the share of a disk that is copied.
	ShowCopy(d vmimport.Disk, share float64)
	// EndCopy removes what ShowCopy has drawn. It may be called without a copy.
	EndCopy()
}

// Plan is what a job will do, as [Job.Check] finds it.
type Plan struct {
	Source    *Source
	Machine   *vmimport.Machine
	CopyBytes int64
	Downtime  time.Duration // an estimate
	Problems  []string      // obstacles: the job must not run while there is one
	Notes     []string      // what is left to the administrator
}

// Job moves one VM to colod. Call Check, and then Run if the plan has no problems.
type Job struct {
	Installer
	Plan
	Failure error // why Run has begun to undo

	description string                 // the hypervisor's description of the VM, at the check
	state       hypervisor.State       // of the VM, at the check
	copies      map[string]os.FileInfo // the copied disks before any VM used them
}

// NewJob returns a job that has not looked at anything yet.
func NewJob(source *Source, o Options, r Reporter) *Job {
	return &Job{Options: &o, Reporter: r, Source: source}
}

// ErrVMRuns stops the undo: the VM has run from the copied disks, so its old disks are out of
// date.
var ErrVMRuns = errors.New("colod has started the VM, so the old VM's disks are out of date and it stays off: see colod status")

// Run moves the VM, and returns when colod runs it. After a failure it undoes its changes and
// starts the old VM again, unless the new VM has run from the copies.
func (j *Job) Run(ctx context.Context) error {
	err := j.moveVM(ctx)
	if err == nil {
		return nil
	}
	j.Reporter.EndCopy()
	if ctx.Err() != nil {
		err = exitcode.ErrInterrupted
	}
	back, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	j.Failure = err
	j.reportStep("back", "this failed, and colod takes its changes back: %v", err)
	for _, f := range slices.Backward(j.undo) {
		bad := f(back)
		if errors.Is(bad, ErrVMRuns) {
			return fmt.Errorf("%w; %w", err, bad)
		}
		err = errors.Join(err, bad)
	}
	if j.Source.vm == nil || j.state.Off {
		return fmt.Errorf("%w; everything is as it was before", err)
	}
	if s, bad := j.Source.vm.State(back); bad != nil || s.Off {
		return fmt.Errorf("%w; the old VM is off: start it with %s", errors.Join(err, bad), j.Source.vm.StartCommand())
	}
	return fmt.Errorf("%w; the old VM runs as before", err)
}

// moveVM carries out the steps, and adds each change to the undo log.
func (j *Job) moveVM(ctx context.Context) error {
	if err := j.GiveEntry(ctx); err != nil {
		return err
	}
	if err := j.installHook(ctx); err != nil {
		return err
	}
	if err := j.shutDownVM(ctx); err != nil {
		return err
	}
	offSince := time.Now()
	if j.Source.build != nil {
		offSince = time.Time{}
	}
	if err := j.copyDisks(ctx); err != nil {
		return err
	}
	// Until here the old VM starts with its host. From here on only colod may start the VM.
	if j.state.Autostart {
		j.OnFailure(func(ctx context.Context) error { return j.Source.vm.SetAutostart(ctx, true) })
		if err := j.Source.vm.SetAutostart(ctx, false); err != nil {
			return err
		}
	}
	if err := j.keepCopies(); err != nil {
		return err
	}
	j.reportStep("start", "colod starts the VM")
	if err := j.PrepareService(ctx); err != nil {
		return err
	}
	j.OnFailure(j.undoAddHere)
	if err := j.AddHere(ctx); err != nil {
		return err
	}
	return j.AwaitVM(ctx, offSince)
}

// installHook makes the hypervisor ask colod before it starts the old VM. colod agrees until this
// host has the VM.
func (j *Job) installHook(ctx context.Context) (err error) {
	if j.Source.vm == nil || j.state.Guarded {
		return nil
	}
	if err := j.checkUnchanged(ctx); err != nil {
		return err
	}
	if err := j.Source.vm.Guard(ctx, true); err != nil {
		return fmt.Errorf("install the hook that keeps the old VM from starting again: %w", err)
	}
	j.OnFailure(func(ctx context.Context) error { return j.Source.vm.Guard(ctx, false) })
	if j.Source.vm.Program == hypervisor.Proxmox { // its description now names the hook
		j.description, err = j.Source.vm.Description(ctx)
	}
	return err
}

// shutDownVM asks the VM's operating system to shut down, and waits for that. It never forces the
// VM off.
func (j *Job) shutDownVM(ctx context.Context) error {
	vm := j.Source.vm
	if vm == nil {
		return nil
	}
	if !j.state.Off {
		j.reportStep("shutdown", "%s shuts down", vm)
		interrupted := false
		j.OnFailure(func(ctx context.Context) error {
			if interrupted {
				j.reportStep("back", "the old VM was already asked to shut down: when it is off, it is started again")
				if err := vm.Shutdown(ctx, j.Options.ShutdownTimeout); err != nil {
					return err
				}
			}
			if s, err := vm.State(ctx); err != nil || !s.Off {
				return err
			}
			return vm.Start(ctx)
		})
		err := vm.Shutdown(ctx, j.Options.ShutdownTimeout)
		interrupted = ctx.Err() != nil
		if errors.Is(err, hypervisor.ErrStillRuns) {
			return fmt.Errorf("%w %s after the request to shut down: shut it down from inside, then run this command again. If it shuts down later, start it with %s", err, j.Options.ShutdownTimeout, vm.StartCommand())
		}
		if err != nil {
			return err
		}
	}
	return j.checkUnchanged(ctx)
}

// checkUnchanged returns an error if the plan no longer describes the old VM.
func (j *Job) checkUnchanged(ctx context.Context) error {
	text, err := j.Source.vm.Description(ctx)
	if err == nil && text != j.description {
		err = fmt.Errorf("somebody has changed %s meanwhile: run this command again", j.Source.vm)
	}
	return err
}

// copyDisks copies the disks and the UEFI variables to temporary files.
func (j *Job) copyDisks(ctx context.Context) error {
	for _, d := range slices.Concat(j.Machine.Disks, j.Machine.NVRAM) {
		if _, err := os.Stat(d.Source); err != nil && d.Wake != "" {
			words := strings.Fields(d.Wake)
			if out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w: %s", d.Wake, err, strings.TrimSpace(string(out)))
			}
		}
	}
	j.reportStep("copy", "copying %s", usertext.FormatSize(uint64(j.CopyBytes)))
	err := j.Machine.BeginCopies(ctx, j.Reporter.ShowCopy)
	j.Reporter.EndCopy()
	if err == nil {
		j.OnFailure(func(context.Context) error { return j.Machine.Forget() }) // no VM has ever used the copies
	}
	return err
}

// keepCopies gives the copies their final names. If the host fails before that, the old VM
// continues with its own disks, and the copies are out of date.
func (j *Job) keepCopies() error {
	err := j.Machine.KeepCopies()
	j.copies = map[string]os.FileInfo{}
	for _, d := range j.Machine.Disks {
		if err == nil {
			j.copies[d.Path], err = os.Stat(d.Path)
		}
	}
	return err
}

// undoAddHere takes the VM from the site again, unless it has run. colod may start it until then,
// so the images are looked at before and after that.
func (j *Job) undoAddHere(ctx context.Context) error {
	if j.hasVMRun(ctx) {
		return ErrVMRuns
	}
	if err := j.TakeBack(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrVMRuns, err) // colod may still start it
	}
	if p, _ := j.FetchVM(ctx); p == nil && !j.hasVMRun(ctx) {
		return nil
	}
	return errors.Join(ErrVMRuns, j.AddHere(ctx)) // it has started meanwhile
}

// hasVMRun reports whether the VM may have used the copies.
func (j *Job) hasVMRun(ctx context.Context) bool {
	if p, _ := j.FetchVM(ctx); p != nil && p.VM != nil {
		return true
	}
	for _, d := range j.Machine.Disks {
		if _, err := vmimport.Inspect(ctx, d.Path, "qcow2"); err != nil { // such as one that a VM uses
			return true
		}
		st, err := os.Stat(d.Path)
		if was := j.copies[d.Path]; err == nil && was.Size() == st.Size() && was.ModTime().Equal(st.ModTime()) {
			continue
		}
		if err := d.SameAsCopy(ctx); err != nil {
			return true
		}
	}
	return false
}
