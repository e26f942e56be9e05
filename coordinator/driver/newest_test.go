package driver

import (
	"os"
	"path/filepath"
	"testing"

	"colod/coordinator/witness"
)

// TestWitnessRestored: the witness is set back to a record that names another host, and colod is
// restarted. The VM keeps running.
func TestWitnessRestored(t *testing.T) {
	p := newTestPair(t)
	dir := t.TempDir()
	file, err := witness.OpenFile(dir)
	if err != nil {
		t.Fatal(err)
	}
	p.witness = file
	old := witness.Record{VM: "g", Generation: 1, Primary: "b", Secondary: "a"}
	if _, err := file.Swap(t.Context(), witness.Record{}, old); err != nil {
		t.Fatal(err)
	}
	backup, err := os.ReadFile(filepath.Join(dir, "g.record"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.Swap(t.Context(), old, witness.Record{VM: "g", Generation: 2, Primary: "a"}); err != nil {
		t.Fatal(err)
	}
	a := p.start("a")
	a.awaitState("solo", "speaker")
	qemu, newest := p.Hosts.QEMU(a.dir), a.LastRecord()
	a.end(t)
	if err := os.WriteFile(filepath.Join(dir, "g.record"), backup, 0o600); err != nil {
		t.Fatal(err)
	}
	a = a.restart()
	a.awaitState("solo", "speaker")
	if p.Hosts.QEMU(a.dir) != qemu {
		t.Error("the guest was started again")
	}
	if r := a.LastRecord(); r.Primary != "a" || r.Generation <= newest.Generation {
		t.Errorf("the record was %v before the restore, and is %v", newest, r)
	}
}
