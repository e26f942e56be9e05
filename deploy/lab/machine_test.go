package lab

import (
	"strings"
	"testing"

	"colod/internal/sys/kvmprobe"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

// TestFaultyQEMUIsRefusedFirst: the lab makes nothing for a QEMU that cannot protect its VM, and
// offers another one.
func TestFaultyQEMUIsRefusedFirst(t *testing.T) {
	need.Root(t)
	for name, build := range map[string]qemutest.Build{"8.2.2": qemutest.SecondaryDies, "10.0.2": qemutest.EndsMigration} {
		t.Run(name, func(t *testing.T) {
			qemutest.UseBuild(t, build)
			_, err := Up(t.Context(), Options{Name: "faulty-qemu", Program: "/nonexistent"})
			if err == nil || !strings.Contains(err.Error(), "cannot protect a VM") || !strings.Contains(err.Error(), "root.sh make demo") {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestAccelOfMake(t *testing.T) {
	for _, c := range []struct{ variable, option, want string }{
		{"", "", "auto"}, {"tcg", "", "tcg"}, {"TCG", "auto", "tcg"}, {"kvm", "tcg", "tcg"}, {"yes", "", ""},
	} {
		t.Setenv("COLOD_ACCEL", c.variable)
		if got, err := readAccel(c.option); got != c.want || (err == nil) != (got != "") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

// TestKVMIsTried: a lab that is to use KVM is refused at once where that runs no VM.
func TestKVMIsTried(t *testing.T) {
	if _, err := readAccel("kvm"); (err == nil) != (kvmprobe.Check() == nil) || err != nil && !strings.Contains(err.Error(), "--accel tcg") {
		t.Errorf("%v, although the probe says %v", err, kvmprobe.Check())
	}
}
