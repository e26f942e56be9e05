package host

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"colod/internal/sys/kvmprobe"
	"colod/internal/test/must"
)

// TestFacts: what QEMU says is understood.
func TestFacts(t *testing.T) {
	if v := qemuVersion([]byte("QEMU emulator version 7.2.22 (Debian 1:7.2)\nCopyright\n")); v != "7.2.22" {
		t.Error(v)
	}
	if v := qemuVersion([]byte("QEMU emulator version 11.1.0\n")); v != "11.1.0" {
		t.Error(v)
	}
}

// TestFactsFollowTheHost: KVM that is loaded late and an upgraded QEMU are noticed while colod
// runs, and nobody asks QEMU in vain.
func TestFactsFollowTheHost(t *testing.T) {
	h, kvm := &Host{accel: testChoice(t)}, false
	h.accel.device = func() bool { return kvm }
	binary := filepath.Join(t.TempDir(), "qemu")
	install := func(version string) {
		t.Helper()
		must.OK(t, os.WriteFile(binary, []byte("#!/bin/sh\necho asked >>$0.log\necho version "+version+"\n"), 0o700))
	}
	expect := func(version string, accel ...string) {
		t.Helper()
		if f := h.Facts(t.Context(), binary); f.QEMU != version || !slices.Equal(f.Accel, accel) {
			t.Errorf("%+v, want QEMU %s with %s", f, version, accel)
		}
	}
	install("7.2.1")
	expect("7.2.1", "tcg")
	kvm = true
	expect("7.2.1", "tcg", "kvm")
	install("10.0.13")
	expect("10.0.13", "tcg", "kvm")
	before, err := os.ReadFile(binary + ".log")
	must.OK(t, err)
	expect("10.0.13", "tcg", "kvm")
	if after, _ := os.ReadFile(binary + ".log"); len(after) != len(before) {
		t.Error("QEMU was asked again, although nothing had changed")
	}
}

// TestUselessKVMIsNotAnnounced: a host does not wait for its first VM to find out that its KVM does
// not work.
func TestUselessKVMIsNotAnnounced(t *testing.T) {
	h := &Host{accel: newAccelChoice(t.TempDir())}
	if f := h.Facts(t.Context(), "/bin/false"); slices.Contains(f.Accel, "kvm") != (kvmprobe.Check() == nil) {
		t.Errorf("the host announces %q, although the probe says %v", f.Accel, kvmprobe.Check())
	}
}
