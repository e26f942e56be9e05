// Package coldstart decides whether a host may start a VM from its own disks when no running copy
// is left.
//
// Both hosts of a protected VM can lose power. While the ownership record names two hosts, neither
// has continued unprotected, so the disks of both hold every write that clients saw confirmed. The
// primary's host starts the VM again. If that host does not return, or returns without its disks,
// the secondary's host starts the VM.
//
// A secondary can promise not to take over. The record then still names it although the primary has
// continued unprotected. So the secondary saves a note that its disks are current for one
// generation of the record, and withdraws the note before it makes that promise.
// docs/dev/arbitration.md has the argument, and docs/dev/model checks it.
package coldstart

import (
	"cmp"
	"time"

	"colod/coordinator/pair/internal/ownership"
)

// Images is the state of the VM's disk images on this host.
type Images struct {
	Lost     string // why the VM did not last run on these images; "" = it did, as far as is known
	Restored bool   // the images are other files, but no host is known to have better ones
	Useless  bool   // nothing can be started from them
}

// Disks holds what this host knows about its copy of the VM's disks.
type Disks struct {
	Files      Images // as the host sees them; Judge adds what their history says
	Differ     bool   // a comparison has found that these images differ from those that the VM ran on
	Forced     bool   // an operator chose these images although they may be outdated
	Generation uint64 // of the record for which the saved note calls them current; 0 = none
	SaveOp     uint64 // the awaited operation that saves the note; 0 = none

	vm, self     string
	wait         time.Duration // how long a missing primary is waited for
	missingSince time.Duration // 0 = the primary is not missing
	owner        *ownership.Tracker
}

// New returns the disks of the named VM on the host self. wait is how long that host waits for a
// missing primary.
func New(vm, self string, wait time.Duration, owner *ownership.Tracker) Disks {
	return Disks{vm: vm, self: self, wait: wait, owner: owner}
}

// Judge returns the state of the images. Whatever the files look like, another host may have better
// ones, so Judge also asks the history (package identity), which records which host wrote the VM's
// disks when. The first of these objections counts:
//   - Another machine has replaced this one under the same host name.
//   - The files are unfit, for example missing or empty.
//   - The history objects, for example because the disks here are older than another host's.
//   - This is the secondary's host, and its images differ from the primary's.
//   - The files are Restored: they hold data, but are not those that the VM left here, as after a
//     restore from a backup. This comes last, because AcceptImages may accept it without force.
//
// The history of a deleted VM raises no objection to the disks.
func (d *Disks) Judge() Images {
	id := d.owner.Identity
	switch {
	case id.IsReplaced():
		return Images{Lost: id.ExplainReplaced(), Useless: true}
	case d.Files.Lost != "" && !d.Files.Restored || d.owner.IsDeleted():
		return d.Files
	}
	if why := id.ObjectToStart(); why != "" {
		return Images{Lost: why}
	}
	if r := &d.owner.Record; d.Differ && r.Secondary == d.self {
		return Images{Lost: "the disks here differ from those of host " + r.Primary}
	}
	return d.Files
}

// BeginSave registers the operation that saves the note for a generation; 0 withdraws the note.
func (d *Disks) BeginSave(op, generation uint64) {
	d.Generation, d.SaveOp, d.missingSince = generation, op, 0
}

// AreCurrent reports whether this host is the secondary, and its disks hold the VM's last state.
func (d *Disks) AreCurrent() bool {
	r := &d.owner.Record
	return d.Generation != 0 && d.owner.Known && d.Generation == r.Generation && r.Secondary == d.self && d.Judge().Lost == ""
}

// BlockStart reports whether the state of the images prevents a start.
func (d *Disks) BlockStart() bool { return d.Judge().Lost != "" && !d.Forced }

// AcceptImages reports whether an operator's start may use the images, and sets Forced if they may
// be outdated. Restored images need no force, unless a secondary may have newer ones.
func (d *Disks) AcceptImages(force bool) bool {
	switch {
	case d.Judge().Lost == "":
		return true
	case d.Judge().Useless:
		return false
	case force, d.Judge().Restored && d.owner.Record.Secondary == "":
		d.Forced = true
		return true
	}
	return false
}

// DescribeLoss returns what is lost if the VM is started from these disks, or "".
func (d *Disks) DescribeLoss() string {
	r := &d.owner.Record
	switch {
	case !r.Exists():
		return ""
	case d.Judge().Lost != "":
		return "The disks here are not the ones that the VM used last: " + d.Judge().Lost
	case r.Ended:
		return ""
	case d.AreCurrent(), r.Primary == d.self:
		return "The disks here hold everything that the VM had saved. Only the contents of its memory are lost"
	}
	return "What the VM has saved on host " + r.Primary + " since it last used the disks here would be lost"
}

// FormatForceHint tells an operator how to start the VM from these disks, and at what loss.
func (d *Disks) FormatForceHint(loss string) string {
	if d.Judge().Useless {
		return "The VM cannot be started here: " + d.Judge().Lost
	}
	return cmp.Or(loss, "The disks here may be out of date") + ". To start the VM here anyway: colod start " + d.vm + " --force"
}
