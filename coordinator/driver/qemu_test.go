package driver

import (
	"testing"
	"time"

	"colod/coordinator/host/platform"
)

// endingQEMU is a QEMU that has died, and whose process is gone when exited is closed.
type endingQEMU struct {
	platform.QEMU
	exited chan struct{}
}

func (v *endingQEMU) Exited() <-chan struct{} { return v.exited }

// TestLastWriteOfAnEndingVM: what QEMU writes between its death and the end of its process does not
// count as a change by another program.
func TestLastWriteOfAnEndingVM(t *testing.T) {
	h := &qemuHandle{QEMU: &endingQEMU{exited: make(chan struct{})}, quit: make(chan struct{})}
	left := make(chan struct{})
	go h.afterLastWrite(func() { close(left) })
	select {
	case <-left:
		t.Error("the images are noted while QEMU may write them")
	case <-time.After(50 * time.Millisecond):
	}
	close(h.QEMU.(*endingQEMU).exited)
	select {
	case <-left:
	case <-time.After(10 * time.Second):
		t.Error("the images are not noted")
	}
}
