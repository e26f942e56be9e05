package identity

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file has the decisions that a Tracker draws from the histories and the ownership record:
// whether the VM may start here, whether disks may be copied, and whether another machine uses this
// host's name.
//
// Terms and names from other files:
//   - A history lists the epochs whose writes a host's disks have, and Head is the newest one. An
//     epoch is a period in which one host wrote the disks, alone or with one secondary. Two
//     histories have parted if each lacks the other's head (history.go).
//   - t.mark is the writer's history as the newest ownership record stores it. Its Run identifies
//     the colod process that wrote the record, and is 0 if the VM was given back (mark.go).
//   - t.named is the last generation of the record that is known to name this run of colod, and
//     t.heir the generation for which the disks here were current as a secondary's (tracker.go).
//   - An installation is the ID that tells a machine from another one with the same host name.

// OpChoose is the operation of the API by which a person chooses between parted histories.
const OpChoose = "choose"

// IsReplaced reports whether another installation has taken this machine's name.
func (t *Tracker) IsReplaced() bool { return slices.Contains(t.history.Replaced, t.Self) }

// ExplainReplaced tells an operator what IsReplaced means, and what to do.
func (t *Tracker) ExplainReplaced() string { return ExplainReplaced(t.Self.Name, t.IDFile) }

// ExplainReplaced returns the text of [Tracker.ExplainReplaced] for a host whose installation is
// kept in idFile.
func ExplainReplaced(host, idFile string) string {
	return fmt.Sprintf("this machine was replaced by another one named %s, so it starts no VM: switch it off. "+
		"To use it instead of the other one, switch that off, delete %s here, and restart colod", host, idFile)
}

// ObjectToStart returns why the VM must not start from the disks here unless a person forces it,
// or "". It judges by the newest record, and by what the other hosts have reported.
func (t *Tracker) ObjectToStart() string {
	r, m := &t.record, t.mark
	switch {
	case t.isYieldedTo() && t.HasDisks && !t.TakesYield():
		return "the other host has given way, but the disks here may lack what the VM has saved there"
	case m == nil || m.Run == 0:
	case t.isAnotherVM(m) && (t.HasDisks || !r.Ended):
		return "the ownership record is that of another VM named " + t.VM + ": check that no other site uses this witness with the same prefix"
	case !t.HasDisks:
	case r.Primary == t.Self.Name && t.history.Head() == "" && !t.fitsAsPrimary():
		return "the VM ran last on a host of this name, but colod has no history of the disks here. If only files in state_dir were lost, a start here with --force loses nothing"
	case r.Primary == t.Self.Name:
		if !t.fitsAsPrimary() {
			return fmt.Sprintf("the VM ran on a host named %s since it used the disks here: "+
				"this machine was set back from a backup, or another one has its name", r.Primary)
		}
	case (r.Secondary == t.Self.Name || r.Ended) && !t.wasOldSecondary() && !slices.Contains(t.history.Epochs, m.Head()):
		return "the disks here are older than those of host " + r.Primary
	}
	if !t.HasDisks || t.isOff() {
		return ""
	}
	for _, host := range t.listPeers() {
		switch why := Judge(t.own(), t.side(host), r.Ended).Behind; {
		case why == "":
		case Judge(t.side(host), t.own(), false).Ahead:
			return fmt.Sprintf("%s. To start the VM from them: colod disk choose %s %s", why, t.VM, host)
		case !r.Ended:
			return fmt.Sprintf("%s. If host %s does not start the VM, run colod start %s --force there", why, host, t.VM)
		default:
			return why
		}
	}
	for _, o := range t.history.Holders {
		if r.Ended && o.Name != t.Self.Name && t.peers[o.Name] == nil && mayBeBehind(t.own(), o) {
			return "the images here were replaced, changed, damaged or out of use, and host " + o.Name + ", which may have better ones, does not answer"
		}
	}
	return ""
}

// isAnotherVM reports whether the VM ID in a mark is neither that of the disks here nor one of this
// VM's IDs.
func (t *Tracker) isAnotherVM(m *mark) bool {
	return m.VM != "" && m.VM != t.history.VM && t.vm != nil && !t.vm.Has(m.VM)
}

// HasEditedImage reports whether an image here had the VM's last state, and was changed since. That
// may be an administrator's repair as well as an accident.
func (t *Tracker) HasEditedImage() bool {
	own := t.Report()
	if own == nil || own.Images == nil || own.Images.Unusable || t.mark == nil || !slices.Contains(own.Epochs, t.mark.Head()) {
		return false
	}
	return slices.ContainsFunc(own.Images.List, func(i Image) bool { return i.Use == InUse && !i.Open && i.Doubt == DoubtChanged })
}

func (t *Tracker) own() Side { return Side{t.Self.Name, t.Report()} }

func (t *Tracker) side(host string) Side { return Side{host, t.peers[host]} }

// listPeers returns the hosts that have reported, without machines that were replaced.
func (t *Tracker) listPeers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.peers)), func(host string) bool {
		return slices.Contains(t.history.Replaced, Machine{host, t.peers[host].Installation})
	})
}

// fitsAsPrimary reports whether the host that wrote the newest record had the disks that are here.
// The head may also have begun after that record, while the witness was unreachable.
func (t *Tracker) fitsAsPrimary() bool {
	head := t.history.Head()
	return slices.Contains(t.mark.Epochs, head) ||
		slices.Contains(t.history.Epochs, t.mark.Head()) && head.Generation() > t.record.Generation
}

// wasOldSecondary reports whether this host may have been the secondary before it kept a history.
// The stored record then has no mark, or its mark has no epoch for this host.
func (t *Tracker) wasOldSecondary() bool {
	if t.mark == nil {
		return true
	}
	o := t.mark.findHolder(t.Self.Name)
	return o.Name != "" && o.Epoch == ""
}

// HasLastState reports whether the VM was shut down on another host, and the disks here had all its
// confirmed writes until then. The record of a VM that has ended names no secondary.
func (t *Tracker) HasLastState() bool {
	switch r := &t.record; {
	case !r.Ended || r.Primary == t.Self.Name:
		return false
	case t.wasOldSecondary():
		return t.heir != 0 && t.heir == r.Generation-1
	}
	return slices.Contains(t.history.Epochs, t.mark.Head())
}

// IsOfAnotherRun reports whether another run of colod wrote the newest record, and named this host
// as the primary. That run may be alive, so this run must write the record itself before it runs
// the VM.
func (t *Tracker) IsOfAnotherRun() bool {
	return t.isYieldedTo() || t.mark != nil && t.mark.Run != 0 && t.mark.Run != t.Run && t.record.Primary == t.Self.Name
}

// IsUsurped reports whether another machine with this host's name has written r directly over this
// run's record, without a person or another host having a part in that. The copy of the VM that
// runs here is then the right one, so this run writes its record again.
func (t *Tracker) IsUsurped(r Record) bool {
	if t.named == 0 || r.Generation <= t.named || r.Primary != t.Self.Name || t.record.Primary != t.Self.Name || t.record.Ended {
		return false
	}
	if m := parseMark(r); m != nil {
		return m.Run != t.Run && m.Over == t.Run
	}
	return r.Generation == t.named+1
}

// NamesAnotherMachine reports whether the newest record has this host's name, but means another
// machine with that name. hasQEMU is false for a host that is about to start the VM from its disks.
func (t *Tracker) NamesAnotherMachine(hasQEMU bool) bool {
	r, m := &t.record, t.mark
	switch {
	case m == nil || m.Run == 0 || m.Run == t.Run || r.Primary != t.Self.Name && r.Secondary != t.Self.Name:
		return false
	case slices.Contains(m.Replaced, t.Self):
		return true
	case t.named == 0:
		// A QEMU that was found running is better proof than the saved history, which may have been
		// lost while that QEMU ran.
		return !hasQEMU && r.Primary == t.Self.Name && t.HasDisks && !t.fitsAsPrimary()
	case r.Primary == t.Self.Name:
		return r.Generation >= t.named // equal after the witness was restored
	}
	return m.Head() != t.history.Head() && r.Generation > t.named
}

// CheckSource returns why the disks of a host must not be copied over those here, or "".
func (t *Tracker) CheckSource(host string) string {
	switch {
	case t.IsReplaced():
		return t.Self.Name + ": " + t.ExplainReplaced()
	case t.HasDisks && Judge(t.own(), t.side(host), false).Ahead:
		return t.explainParted([]string{host})
	}
	return ""
}

// CheckTarget returns why the disks here must not be copied over those of a host, or "".
func (t *Tracker) CheckTarget(host string) string {
	switch r := t.peers[host]; {
	case r == nil:
	case slices.Contains(t.history.Replaced, Machine{host, r.Installation}):
		return "host " + host + " is a machine that was replaced; colod status there shows what to do"
	case t.isAhead(host):
		return t.explainParted([]string{host})
	}
	return ""
}

// MayBeBetter reports whether the target of a copy may have better images than this host, and
// cannot find that out itself. This host must then ask the target to keep its images. That applies
// only if the target's report lacks the records of its images, or [Images.Crosschecks].
func (t *Tracker) MayBeBetter(host string) bool {
	r := t.peers[host]
	if r != nil && t.images.needsCrosscheckBy(r) {
		return true
	}
	if r == nil || r.Images != nil || !t.HasDisks || r.Head() == "" && t.history.findHolder(host).Epoch == "" {
		return false
	}
	assumed := &Report{History: r.History, Images: &Images{List: []Image{{Epoch: r.Head()}}}}
	if t.images != nil {
		assumed.Images.List = nil
		for _, own := range t.images.List {
			if own.Use != Removed && own.Made <= r.Head().Generation() {
				assumed.Images.List = append(assumed.Images.List, Image{Disk: own.Disk, Epoch: r.Head()})
			}
		}
	}
	return Judge(Side{host, assumed}, t.own(), false).Unproven != nil
}

// isAhead reports whether a host has writes which the disks here lack.
func (t *Tracker) isAhead(host string) bool {
	return t.HasDisks && Judge(t.side(host), t.own(), false).Ahead
}

func (t *Tracker) listAhead() []string {
	return slices.DeleteFunc(t.listPeers(), func(host string) bool { return !t.isAhead(host) })
}

// ExplainParted names the hosts whose history has parted from the one here, and says how to
// choose. It returns "" if there are none.
func (t *Tracker) ExplainParted() string {
	hosts := slices.DeleteFunc(t.listAhead(), func(host string) bool {
		for _, r := range t.peers {
			if !t.open && r.covers(&t.history) && r.covers(&t.peers[host].History) {
				return true // a newer history has both
			}
		}
		return false
	})
	if len(hosts) == 0 {
		return ""
	}
	return t.explainParted(hosts)
}

func (t *Tracker) explainParted(others []string) string {
	hosts := slices.Sorted(slices.Values(append(others, t.Self.Name)))
	return fmt.Sprintf("the disks of hosts %s have parted: each may hold writes that exist nowhere else, so colod keeps them all. "+
		"To continue with those of one host: colod disk choose %s HOST", strings.Join(hosts, " and "), t.VM)
}

// NeedsChoice reports whether the disks here are parted from those of another host, or are newer
// than those of the host that the record names as the primary.
func (t *Tracker) NeedsChoice() bool {
	primary := t.peers[t.record.Primary]
	return t.ExplainParted() != "" || t.HasDisks && primary != nil && !primary.covers(&t.history)
}
