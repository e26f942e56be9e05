package custody

import (
	"context"
	"errors"
	"fmt"

	"colod/coordinator/platform"
)

// starts are the requests of operators to have the VM launched that are not answered yet. Only the machine's goroutine uses them.
type starts struct {
	open   map[uint64]bool
	before bool // Custody.launches, before the first of them
}

// Launches reports whether an operator had the VM launched although it is somebody else's to start.
func (c *Custody) Launches() bool { return c.launches.Load() }

// Start has the machine take a request to start the guest, on its goroutine; take reports whether the request waits for its answer. The VM may
// be launched while the machine takes it, so that is allowed before. A request that is answered at once has launched nothing, and changes nothing.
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

// Answered notes the answer to a request, which may be one to start the guest, on the machine's goroutine. If it was refused after all, the VM may
// be launched no more than before.
func (c *Custody) Answered(id uint64, refused bool) {
	if !c.starts.open[id] {
		return
	}
	delete(c.starts.open, id)
	if refused && len(c.starts.open) == 0 {
		c.launches.Store(c.starts.before)
	}
}

// Take takes the VM that runs the guest here without colod; nil: there is none, and one may be launched. The record names this node, so it is to
// be adopted. It is called in a turn at the VM.
func (c *Custody) Take(ctx context.Context) (platform.VM, error) {
	l := c.released()
	switch {
	case l != nil:
	case c.launches.Load() || !c.Pair.VM.Adopt:
		return nil, nil
	default:
		return nil, fmt.Errorf("another program starts this VM: colod adopt %s --monitor SOCKET adopts it, and colod start %s launches it with colod", c.Pair.Name, c.Pair.Name)
	}
	vm, err := c.Host.ClaimVM(ctx, c.VMDir, l.Foreign)
	if err != nil {
		return nil, err
	}
	if err := c.Cards.UseForeign(l.Foreign.Taps()); err != nil {
		return nil, errors.Join(err, vm.Disown(), vm.Close())
	}
	c.forget()
	return vm, nil
}
