package statedir

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/internal/util/statefile"
)

// This file stores the settings with which a VM's QEMU last started on this host: its working
// machine. A VM that does not start with new settings can go back to them.

// WorkingMachine has the settings with which a VM last started on this host.
type WorkingMachine struct {
	Values map[string]string `json:"values"` // by key
	Disks  int               `json:"disks"`  // how many disks the VM had
	// Failed are the values in this host's configuration with which the VM did not start. While the
	// configuration has them, the host uses those of Values instead.
	Failed map[string]string `json:"failed,omitempty"`
	Why    string            `json:"why,omitempty"` // of that failure
}

const workingKind = "colod-working-1"

func locateWorking(stateDir, vm string) string {
	return filepath.Join(stateDir, "pairs", vm, "working")
}

// ReadWorking returns a VM's last working machine. Its Values are nil if none is known.
func ReadWorking(stateDir, vm string) (m WorkingMachine) {
	if statefile.Read(locateWorking(stateDir, vm), workingKind, &m) != nil {
		return WorkingMachine{}
	}
	return m
}

// WriteWorking replaces a VM's last working machine.
func WriteWorking(stateDir, vm string, m WorkingMachine) error {
	return statefile.Write(locateWorking(stateDir, vm), workingKind, m)
}

// ForgetWorking removes the working machine of a VM that was deleted.
func ForgetWorking(stateDir, vm string) error {
	return statefile.Remove(locateWorking(stateDir, vm))
}

// NoteWorking records that QEMU has started with the configuration p.
func NoteWorking(stateDir string, p *config.Pair) error {
	was := ReadWorking(stateDir, p.Name)
	now := WorkingMachine{Values: listUndoableValues(p), Disks: len(p.Disks), Failed: maps.Clone(was.Failed), Why: was.Why}
	if maps.Equal(was.Values, now.Values) && was.Disks == now.Disks {
		return nil
	}
	// Forget the failed value of each key with which QEMU has now started in another way.
	maps.DeleteFunc(now.Failed, func(key, _ string) bool { return now.Values[key] != was.Values[key] })
	return WriteWorking(stateDir, p.Name, now)
}

// NoteFirstWorking is [NoteWorking] for a VM that has no working machine yet, although its QEMU
// runs. For other VMs it does nothing.
func NoteFirstWorking(stateDir string, p *config.Pair) error {
	if ReadWorking(stateDir, p.Name).Values != nil {
		return nil
	}
	return NoteWorking(stateDir, p)
}

// ListChanged returns the working value of each key in which the configuration p differs.
func (m WorkingMachine) ListChanged(p *config.Pair) map[string]string {
	changed := map[string]string{}
	for key, value := range listUndoableValues(p) {
		if old, has := m.Values[key]; has && old != value {
			changed[key] = old
		}
	}
	return changed
}

// listUndoableValues returns the keys that colod may set back automatically, with their values.
// None of them names the VM's data, or limits what its QEMU may reach.
func listUndoableValues(p *config.Pair) map[string]string {
	values := p.ListValues()
	maps.DeleteFunc(values, func(key, _ string) bool {
		return key != "cdroms" && !strings.HasPrefix(key, "vm.") && !strings.HasPrefix(key, "network") ||
			slices.Contains([]string{"vm.grace", "vm.adopt", "vm.nvram", "vm.reach"}, key)
	})
	return values
}
