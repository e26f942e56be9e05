package kvmprobe

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOnlyArithmeticDecides: every KVM runs the probe's VM without its arithmetic. So a mistake in
// setting that VM up cannot pass for a KVM that interprets.
func TestOnlyArithmeticDecides(t *testing.T) {
	kvm, err := unix.Open(device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		if Check() == nil {
			t.Errorf("KVM counts as usable: %v", err)
		}
		return
	}
	defer unix.Close(kvm)
	if exit, err := runCode(kvm, squareRoot[len(squareRoot)-2:]); exit != exitPort || err != nil {
		t.Errorf("a write to a port: exit %d, %v", exit, err)
	}
	exit, err := runCode(kvm, squareRoot)
	t.Logf("arithmetic: exit %d, %v", exit, err)
	if verdict := Check(); err != nil || (exit == exitPort) != (verdict == nil) || verdict != nil && !errors.Is(verdict, ErrInterprets) {
		t.Errorf("exit %d, %v, and the verdict %v", exit, err, verdict)
	}
}
