package console

import (
	"net"
	"testing"

	"colod/internal/test/must"
)

// pausedVM is one of which only the pause is known.
type pausedVM struct {
	VM
	asked, run chan struct{}
}

func (v *pausedVM) AwaitRun() {
	close(v.asked)
	<-v.run
}

// TestKeysWaitForTheGuest: QEMU drops keys of a guest that a checkpoint pauses.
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
