package console

import (
	"errors"
	"net"
	"testing"

	"colod/internal/test/must"
)

// pausedVM is a QEMU that only implements the pause.
type pausedVM struct {
	VM
	asked, run chan struct{}
}

func (v *pausedVM) AwaitRun() {
	close(v.asked)
	<-v.run
}

// TestKeysWaitForTheGuest: QEMU drops keys of a VM that a checkpoint pauses.
func TestKeysWaitForTheGuest(t *testing.T) {
	viewer, guest := net.Pipe()
	defer viewer.Close()
	defer guest.Close()
	vm := &pausedVM{asked: make(chan struct{}), run: make(chan struct{})}
	written := make(chan error, 1)
	go func() {
		_, err := (&Screen{viewer, attached{vm}}).Write([]byte("k"))
		written <- err
	}()
	<-vm.asked
	close(vm.run)
	if _, err := guest.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	must.OK(t, <-written)
}

// mortalVM is a QEMU that only implements its end.
type mortalVM struct {
	VM
	died chan struct{}
}

func (v mortalVM) Died() <-chan struct{} { return v.died }
func (v mortalVM) Gone() <-chan struct{} { return nil }

// TestScreenOfEndedVM: a viewer that comes before the host has noticed the end of its QEMU is sent
// to the next primary. It is not told to restart the VM.
func TestScreenOfEndedVM(t *testing.T) {
	vm := mortalVM{died: make(chan struct{})}
	g := New(Options{Pair: "g", Dir: t.TempDir(), Screen: true, VM: func() VM { return vm }, Primary: func() bool { return true }})
	if _, err := g.OpenScreen(t.Context()); !errors.Is(err, ErrNoScreen) {
		t.Errorf("a VM that runs without a screen: %v", err)
	}
	close(vm.died)
	if _, err := g.OpenScreen(t.Context()); !errors.Is(err, ErrElsewhere) {
		t.Errorf("a VM that has ended: %v", err)
	}
}
