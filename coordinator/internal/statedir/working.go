package statedir

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/statefile"
)

// This file keeps the machine with which a VM's QEMU last started on this host, so that a VM
// which does not start with new settings can go back to it.

// WorkingMachine is what a host keeps of one VM.
type WorkingMachine struct {
	Values map[string]string `json:"values"` // by key
	Disks  int               `json:"disks"`
	// Failed are values of this host's file with which the VM did not start. While the file has
	// them, the host uses those of Values.
	Failed map[string]string `json:"failed,omitempty"`
	Why    string            `json:"why,omitempty"` // of that failure
}

const workingKind = "colod-working-1"

func makePath(stateDir, pair string) string { return filepath.Join(stateDir, "pairs", pair, "working") }

// ReadWorking returns a VM's last working machine. Its Values are nil if none is known.
func ReadWorking(stateDir, pair string) (m WorkingMachine) {
	if statefile.Read(makePath(stateDir, pair), workingKind, &m) != nil {
		return WorkingMachine{}
	}
	return m
}

// WriteWorking replaces it.
func WriteWorking(stateDir, pair string, m WorkingMachine) error {
	return statefile.Write(makePath(stateDir, pair), workingKind, m)
}

// ForgetWorking is for a VM that was deleted.
func ForgetWorking(stateDir, pair string) error { return statefile.Remove(makePath(stateDir, pair)) }

// NoteWorking records that QEMU has started with an entry.
func NoteWorking(stateDir string, p *config.Pair) error {
	was := ReadWorking(stateDir, p.Name)
	now := WorkingMachine{Values: listValues(p), Disks: len(p.Disks), Failed: maps.Clone(was.Failed), Why: was.Why}
	if maps.Equal(was.Values, now.Values) && was.Disks == now.Disks {
		return nil
	}
	maps.DeleteFunc(now.Failed, func(key, _ string) bool { return now.Values[key] != was.Values[key] })
	return WriteWorking(stateDir, p.Name, now)
}

// NoteFirstWorking is Note for a VM of which nothing is kept, because an earlier release has started it.
func NoteFirstWorking(stateDir string, p *config.Pair) error {
	if ReadWorking(stateDir, p.Name).Values != nil {
		return nil
	}
	return NoteWorking(stateDir, p)
}

// ListChanged returns the working value of each key in which an entry differs.
func (m WorkingMachine) ListChanged(p *config.Pair) map[string]string {
	changed := map[string]string{}
	for key, value := range listValues(p) {
		if old, has := m.Values[key]; has && old != value {
			changed[key] = old
		}
	}
	return changed
}

// listValues returns the keys that colod may take back by itself. These are none that name the VM's
// data, and none that limit what its QEMU may reach.
func listValues(p *config.Pair) map[string]string {
	values := p.ListValues()
	maps.DeleteFunc(values, func(key, _ string) bool {
		return key != "cdroms" && !strings.HasPrefix(key, "vm.") && !strings.HasPrefix(key, "network") ||
			slices.Contains([]string{"vm.grace", "vm.adopt", "vm.nvram", "vm.reach"}, key)
	})
	return values
}
