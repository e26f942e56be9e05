package vmimport

import (
	"slices"
	"testing"
)

// TestSetMemory: a chosen size withdraws the warning about the default, and no other.
func TestSetMemory(t *testing.T) {
	m := ForImage("web1", "/web1.qcow2", "")
	before := slices.Clone(m.Differs)
	m.SetMemory(4 << 30)
	if m.Memory != 4<<30 || len(m.Differs) != len(before)-1 || slices.Contains(m.Differs, defaultSizeWarning) {
		t.Errorf("memory %d, warnings %q of %q", m.Memory, m.Differs, before)
	}
}
