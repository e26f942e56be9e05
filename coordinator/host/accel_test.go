package host

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/qmp"
)

// testChoice is that of a host with /dev/kvm that has long booted.
func testChoice(t *testing.T) *accelChoice {
	a := newAccelChoice(t.TempDir())
	a.device, a.booting = func() bool { return true }, func() bool { return false }
	return a
}

// TestKVMComesLate: a host that boots may load KVM after colod has started. Its VMs are not
// emulated for that, and a failed test from the time without KVM is forgotten.
func TestKVMComesLate(t *testing.T) {
	a, asked, boots := testChoice(t), 0, false
	a.device = func() bool { asked++; return asked > 3 }
	a.booting = func() bool { return boots }
	a.test = func(context.Context, string, string) error {
		if asked <= 3 {
			return errors.New("no /dev/kvm")
		}
		return nil
	}
	vm := &config.VM{Accel: "auto", QEMU: "qemu"}
	if got, err := a.choose(t.Context(), vm); got != qmp.TCG || err != nil || a.broken() {
		t.Errorf("without KVM: %v, %v, broken %v", got, err, a.broken())
	}
	boots = true
	if got, err := a.choose(t.Context(), vm); got != qmp.KVM || err != nil {
		t.Errorf("while the host boots: %v, %v", got, err)
	}
	asked, vm.Accel = 0, "kvm"
	if got, err := a.choose(t.Context(), vm); got != qmp.KVM || err != nil || asked <= 3 {
		t.Errorf("accel: kvm while the host boots: %v, %v after %d looks at the device", got, err, asked)
	}
}

// TestAccelOfCopy: with accel: auto a copy runs as the primary's QEMU does, or is refused before it
// is launched.
func TestAccelOfCopy(t *testing.T) {
	broken := errors.New("a boot sector does not run")
	for _, c := range []struct {
		name, accel, primary string
		kvm                  error // of this host
		want                 qmp.Accel
		refused              string
	}{
		{"start with KVM", "auto", "", nil, qmp.KVM, ""},
		{"start without", "auto", "", broken, qmp.TCG, ""},
		{"copy with KVM", "auto", "kvm", nil, qmp.KVM, ""},
		{"copy without", "auto", "kvm", broken, 0, "the VM runs with KVM, which does not work here"},
		{"copy of an emulated guest", "auto", "tcg", nil, qmp.TCG, ""},
		{"configured", "kvm", "", broken, qmp.KVM, ""},
	} {
		a := testChoice(t)
		a.test = func(context.Context, string, string) error { return c.kvm }
		got, err := a.choose(t.Context(), &config.VM{Accel: c.accel, RunsOn: c.primary})
		if got != c.want || (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%s: %v, %v", c.name, got, err)
		}
	}
}

// TestAccelIsTriedAgain: a busy host on which KVM's test took too long is not taken for one without
// KVM until its reboot.
func TestAccelIsTriedAgain(t *testing.T) {
	a, tests, outcome := testChoice(t), 0, errors.New("the VM sent nothing")
	a.test = func(context.Context, string, string) error { tests++; return outcome }
	vm := &config.VM{Accel: "auto", QEMU: "qemu"}
	expect := func(want qmp.Accel, after int) {
		t.Helper()
		if got, err := a.choose(t.Context(), vm); got != want || err != nil || tests != after {
			t.Errorf("%v, %v after %d tests; want %v after %d", got, err, tests, want, after)
		}
	}
	expect(qmp.TCG, 1)
	expect(qmp.TCG, 1)
	if !a.broken() {
		t.Error("the node says that KVM works")
	}
	for k, f := range a.fails {
		f.at = f.at.Add(-time.Hour)
		a.fails[k] = f
	}
	outcome = nil
	expect(qmp.KVM, 2)
	a.works = map[string]string{} // as after a restart
	expect(qmp.KVM, 2)
	if a.broken() {
		t.Error("the node says that KVM does not work")
	}
}
