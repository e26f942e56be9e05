package console

import (
	"errors"
	"net"
	"testing"

	"colod/internal/test/must"
)

// pausedQEMU is a QEMU that only implements the pause.
type pausedQEMU struct {
	QEMU
	asked, run chan struct{}
}

func (v *pausedQEMU) AwaitRun() {
	close(v.asked)
	<-v.run
}

// TestKeysWaitForTheVM: QEMU drops keys of a VM that a checkpoint pauses.
func TestKeysWaitForTheVM(t *testing.T) {
	viewer, vm := net.Pipe()
	defer viewer.Close()
	defer vm.Close()
	qemu := &pausedQEMU{asked: make(chan struct{}), run: make(chan struct{})}
	written := make(chan error, 1)
	go func() {
		_, err := (&Screen{viewer, attached{qemu}}).Write([]byte("k"))
		written <- err
	}()
	<-qemu.asked
	close(qemu.run)
	if _, err := vm.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	must.OK(t, <-written)
}

// mortalQEMU is a QEMU that only implements its end.
type mortalQEMU struct {
	QEMU
	died chan struct{}
}

func (v mortalQEMU) Died() <-chan struct{} { return v.died }
func (v mortalQEMU) Gone() <-chan struct{} { return nil }

// TestScreenOfEndedQEMU: a viewer that comes before the host has noticed the end of its QEMU is sent
// to the next primary. It is not told to restart the VM.
func TestScreenOfEndedQEMU(t *testing.T) {
	qemu := mortalQEMU{died: make(chan struct{})}
	g := New(Options{VM: "g", Dir: t.TempDir(), Screen: true, QEMU: func() QEMU { return qemu }, Primary: func() bool { return true }})
	if _, err := g.OpenScreen(t.Context()); !errors.Is(err, ErrNoScreen) {
		t.Errorf("a VM that runs without a screen: %v", err)
	}
	close(qemu.died)
	if _, err := g.OpenScreen(t.Context()); !errors.Is(err, ErrElsewhere) {
		t.Errorf("a VM that has ended: %v", err)
	}
}
