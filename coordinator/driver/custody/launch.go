package custody

import (
	"context"
	"errors"
	"fmt"

	"colod/coordinator/host/platform"
)

// This file decides where the VM's QEMU comes from when the pair machine needs one: colod launches
// it, or takes a QEMU that already runs. With vm.adopt, colod launches QEMU only on an operator's
// request.

// starts are the operators' requests to start the VM that are not answered yet. Only the pair
// machine's goroutine uses them.
type starts struct {
	open   map[uint64]bool
	before bool // the value of Custody.launches before the first of these requests
}

// Launches reports whether an operator has asked colod to launch QEMU, although another program
// normally starts it.
func (c *Custody) Launches() bool { return c.launches.Load() }

// Start allows a launch for an operator's request to start the VM. It is called on the pair
// machine's goroutine. take passes the request to the pair machine, and reports whether the request
// still waits for its answer. QEMU may be launched during take, so the launch is allowed first. A
// request that is answered at once has launched nothing, and changes nothing.
func (c *Custody) Start(id uint64, take func() (waits bool)) {
	before := c.launches.Swap(true)
	if !take() {
		c.launches.Store(before)
		return
	}
	if len(c.starts.open) == 0 {
		c.starts = starts{open: map[uint64]bool{}, before: before}
	}
	c.starts.open[id] = true
}

// Answered notes that a request was answered, on the pair machine's goroutine. It ignores requests
// that did not come through Start. If the last open request to start the VM was refused, the
// permission to launch returns to what it was before.
func (c *Custody) Answered(id uint64, refused bool) {
	if !c.starts.open[id] {
		return
	}
	delete(c.starts.open, id)
	if refused && len(c.starts.open) == 0 {
		c.launches.Store(c.starts.before)
	}
}

// Take adopts the QEMU that runs the VM here without colod. It returns nil and no error if there is
// none, and a QEMU may be launched. The ownership record names this host, so such a QEMU is to be
// adopted. The caller holds a platform.Turn.
func (c *Custody) Take(ctx context.Context) (platform.QEMU, error) {
	// l is the note about a running QEMU that was released, or is to be adopted (custody.go).
	l := c.released()
	switch {
	case l != nil:
	case c.launches.Load() || !c.VMConfig.VM.Adopt:
		return nil, nil
	default:
		return nil, fmt.Errorf("another program starts this VM: colod adopt %s --monitor SOCKET adopts it, and colod start %s launches it with colod", c.VMConfig.Name, c.VMConfig.Name)
	}
	qemu, err := c.Adopter.ClaimQEMU(ctx, c.VMDir, l.Foreign)
	if err != nil {
		return nil, err
	}
	if err := c.Cards.UseForeign(l.Foreign.Taps()); err != nil {
		return nil, errors.Join(err, qemu.Disown(), qemu.Close())
	}
	c.forget()
	return qemu, nil
}
