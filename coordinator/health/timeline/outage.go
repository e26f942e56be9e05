package timeline

import (
	"slices"
	"strings"
	"time"
)

// This file finds takeovers and outages among the timeline's entries. sentence.go has the kinds.
// Moved means that a VM kept running on another host, and Recovered that it booted there. Missing
// means that its only host does not answer, and Blocked that its output waits for the witness. The
// level Warning marks what a fault has caused. Complete (complete.go) combines the entries of all
// hosts.

// IsTakeover reports whether the VM went to another host because of a fault.
func (e *Entry) IsTakeover() bool {
	return (e.Kind == Moved || e.Kind == Recovered) && e.Level == Warning
}

// IsBoot reports whether the VM's operating system began to boot, which ends its connections.
func (e *Entry) IsBoot() bool {
	return slices.Contains([]Kind{Started, Restarted, Recovered, RolledBack, Reset, Rebooted}, e.Kind)
}

// EndsOutage reports whether the VM booted because of a fault. The entry must come from Complete.
func (e *Entry) EndsOutage() bool { return e.Kind == Recovered || e.IsBoot() && e.Level == Warning }

// FindLastOutage returns the newest entry in which a fault interrupted a VM, and such entries of
// other VMs in the minute before, oldest first. all must come from Complete. If vm is not "", only
// that VM counts.
func FindLastOutage(all []Entry, vm string) (found []Entry) {
	served, ended := map[string]bool{}, map[string]bool{} // what the later entries say of a VM
	for _, e := range slices.Backward(all) {
		isOpen := (e.Kind == Missing || e.Kind == Blocked) && !served[e.VM]
		switch {
		case vm != "" && e.VM != vm, slices.ContainsFunc(found, func(f Entry) bool { return f.VM == e.VM }):
		case len(found) > 0 && found[len(found)-1].Time.Sub(e.Time).Abs() >= time.Minute:
		case isOpen || e.IsTakeover() || e.EndsOutage() || e.Kind == Down && e.Level == Warning:
			if ended[e.VM] {
				e.Rest = strings.TrimSuffix(e.Rest, stayedOpen)
			}
			found = slices.Insert(found, 0, e)
		}
		served[e.VM] = served[e.VM] || e.Kind == Protected || e.Kind == Unprotected || e.IsBoot()
		ended[e.VM] = ended[e.VM] || e.Kind == Stopped || e.IsBoot()
	}
	return found
}
