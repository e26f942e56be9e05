package driver

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// A VM that is released keeps its QEMU, and gets its network directly. No second QEMU is launched,
// and the next run of colod leaves the VM alone too. When the VM is adopted, it is protected again.
func TestReleaseAndAdopt(t *testing.T) {
	p := newTestPair(t)
	a, b := p.protected()
	qemu := p.Hosts.QEMU(a.dir)
	if err := b.Custody.Release(t.Context(), api.ReleaseRequest{}); err == nil || !strings.Contains(err.Error(), "release it on host a") {
		t.Errorf("the secondary's node answered: %v", err)
	}
	if err := a.Custody.Release(t.Context(), api.ReleaseRequest{}); err != nil {
		t.Fatal(err)
	}
	if calls := a.plat.PathCalls(); !slices.Contains(calls, "hand over") {
		t.Errorf("the guest has not got its network: %v", calls)
	}
	left := func() {
		t.Helper()
		a.awaitState("stopped", "none")
		if a.qemu.Load() != nil || !qemu.Lives() {
			t.Errorf("after the release colod has VM %v, and the guest's lives: %v", a.qemu.Load(), qemu.Lives())
		}
		if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStart}); err == nil || !strings.Contains(err.Error(), "still runs the VM") {
			t.Errorf("a start beside the running guest was answered with: %v", err)
		}
	}
	left()
	a = a.restart()
	left()
	if calls := a.plat.PathCalls(); len(calls) > 0 || a.plat.DataPath() != nil {
		t.Errorf("the next colod opens or changes the guest's network: %v", calls)
	}
	if st, _ := a.Status(); st.Maintenance != nil {
		t.Errorf("the pair is in maintenance: %+v", st.Maintenance)
	}
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpAdopt}); err != nil {
		t.Fatal(err)
	}
	if h := a.qemu.Load(); h == nil || h.QEMU != qemu {
		t.Errorf("adopted was %+v", h)
	}
	a.awaitState("protected", "speaker")
	if a.Custody.Outside() {
		t.Error("the VM counts as released")
	}
}

// A note that cannot be read may name a QEMU that has the VM's tap. The next run of colod leaves
// the network alone, until the operator has removed the note and starts the VM.
func TestUnreadableNoteLeavesTheNetwork(t *testing.T) {
	p := newTestPair(t)
	a, _ := p.protected()
	qemu, note := p.Hosts.QEMU(a.dir), filepath.Join(a.state, "released")
	must.OK(t, a.Custody.Release(t.Context(), api.ReleaseRequest{}))
	a.awaitState("stopped", "none")
	must.OK(t, os.Truncate(note, 40))
	a = a.restart()
	a.awaitState("stopped", "none")
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStart}); err == nil || !strings.Contains(err.Error(), "may still run the VM") {
		t.Errorf("a start was answered with: %v", err)
	}
	if a.plat.DataPath() != nil {
		t.Error("the next colod has taken the guest's tap")
	}

	must.OK(t, qemu.Kill(t.Context()))
	must.OK(t, os.Remove(note))
	must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpStart}))
	a.awaitState("protected", "speaker")
}

// colod died during an adoption, after the ownership record named its host and before it took QEMU.
// The next run of colod takes that QEMU.
func TestAdoptionContinues(t *testing.T) {
	p := newTestPair(t)
	a, _ := p.protected()
	qemu := p.Hosts.QEMU(a.dir)
	if err := a.Custody.Release(t.Context(), api.ReleaseRequest{}); err != nil {
		t.Fatal(err)
	}
	a.end(t)
	rec, err := p.witness.Get(t.Context(), "g")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.witness.Swap(t.Context(), rec, witness.Record{VM: "g", Generation: rec.Generation + 1, Primary: "a"}); err != nil {
		t.Fatal(err)
	}
	a = a.restart()
	a.awaitState("protected", "speaker")
	if h := a.qemu.Load(); h == nil || h.QEMU != qemu {
		t.Errorf("the guest runs in %+v", h)
	}
}
