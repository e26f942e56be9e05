package custody

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/guest"
	"colod/coordinator/pair"
	"colod/coordinator/statefile"
	"colod/qmp"
)

const inspectTimeout = 90 * time.Second

// Adopt takes a running VM that somebody else started, if it fits, and makes
// this node the speaker with it.
func (c *Custody) Adopt(ctx context.Context, req api.AdoptRequest) (*api.AdoptAnswer, error) {
	if req.Arguments {
		return &api.AdoptAnswer{Pair: c.Pair.Name, Misfits: []api.Misfit{}, Arguments: c.arguments()}, nil
	}
	end, err := c.begin()
	if err != nil {
		return nil, err
	}
	defer end()
	if vm := c.VM(); vm != nil {
		return nil, fmt.Errorf("colod already runs this VM here, as process %d", vm.PID())
	}
	if req.Monitor == "" {
		l, err := c.findReleased()
		if err != nil {
			return nil, fmt.Errorf("it is not known which QEMU was released here (%w); name the VM's QMP socket with --monitor", err)
		}
		if l == nil {
			return nil, errors.New("no released VM still runs here; name the VM's QMP socket with --monitor")
		}
		req.Monitor, req.OOB, req.Log = l.Foreign.Monitor, l.Foreign.OOB, l.Foreign.Log
	}
	for _, p := range []string{req.Monitor, req.OOB, req.Log} {
		if p != "" && !filepath.IsAbs(p) {
			return nil, fmt.Errorf("%q is not an absolute path", p)
		}
	}
	got, want, err := c.inspect(ctx, req.Monitor)
	if err != nil {
		return nil, err
	}
	a := &api.AdoptAnswer{Pair: c.Pair.Name, PID: got.Process.PID, QEMU: got.Machine.Version.String(), Misfits: guest.Compare(c.Pair, got, want)}
	foreign := qmp.Foreign{Name: c.Pair.Name, Monitor: req.Monitor, OOB: req.OOB, Log: req.Log}
	if taps := got.CardTaps(c.Pair); taps != nil {
		a.Tap, a.MoreTaps = taps[0], taps[1:]
		foreign.Tap, foreign.MoreTaps = a.Tap, a.MoreTaps
	}
	if got.LateTimers {
		a.Warnings = append(a.Warnings, api.LateTimers)
	}
	if a.Misfits == nil {
		a.Misfits = []api.Misfit{}
	}
	if a.Fits = len(a.Misfits) == 0; !a.Fits || req.Check {
		return a, nil
	}
	l, err := c.note(got.Process, foreign)
	if err != nil {
		return nil, err
	}
	err = c.Ask(ctx, pair.Ask{Op: pair.OpAdopt, On: true, Force: true})
	if vm := c.VM(); err == nil && (vm == nil || vm.PID() != a.PID) {
		err = errors.New("the VM has been started meanwhile, in a different QEMU; see colod status")
	}
	if err != nil {
		if l.Offered && ctx.Err() == nil && (c.Record().Speaker != c.Node || c.VM() != nil) {
			c.forget() // this node does not start the guest by itself
		}
		return a, err
	}
	a.Adopted = true
	return a, nil
}

// inspect looks at the VM behind a monitor, and at the machine that it is to be.
func (c *Custody) inspect(ctx context.Context, monitor string) (*guest.Running, *qmp.Machine, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	next := c.Size()
	got, want, err := c.Host.InspectVM(ctx, guest.WithSize(c.Pair, next), monitor)
	if err == nil && next != guest.SizeOf(c.Pair) && (want.Memory != got.Machine.Memory || want.CPUs != got.Machine.CPUs) {
		return c.Host.InspectVM(ctx, c.Pair, monitor) // whoever starts it may go by the configuration
	}
	return got, want, err
}

// note keeps which VM is to be adopted. From then on it is taken where one would be launched, also by the next colod.
func (c *Custody) note(p qmp.Process, f qmp.Foreign) (*letGo, error) {
	l := &letGo{Process: p, Foreign: f, Since: time.Now(), Offered: true}
	if was := c.released(); was != nil {
		if was.Process.PID != p.PID {
			return nil, c.Free()
		}
		l.Since, l.Offered = was.Since, was.Offered
	}
	c.launches.Store(false)
	if err := statefile.Write(c.file(), letGoKind, l); err != nil {
		return nil, fmt.Errorf("record which QEMU is to be adopted: %w", err)
	}
	return l, nil
}
