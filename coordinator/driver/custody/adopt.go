package custody

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/machine"
	"colod/coordinator/pair"
	"colod/internal/util/statefile"
	"colod/qmp"
)

// This file implements colod adopt. A misfit is a difference between the running QEMU and the VM's
// configuration, and prevents the adoption. Before the pair machine (package pair) is asked to
// adopt, a note is stored that names the QEMU (type letGo in custody.go). The note's field Offered
// says that another program has started that QEMU.

const inspectTimeout = 90 * time.Second

// Adopt takes over a running QEMU that another program has started, or that colod has released, if
// it fits the VM's configuration. This host becomes the primary with that QEMU.
func (c *Custody) Adopt(ctx context.Context, req api.AdoptRequest) (*api.AdoptAnswer, error) {
	if req.Arguments {
		return &api.AdoptAnswer{Pair: c.VMConfig.Name, Misfits: []api.Misfit{}, Arguments: c.arguments()}, nil
	}
	end, err := c.begin()
	if err != nil {
		return nil, err
	}
	defer end()
	if qemu := c.QEMU(); qemu != nil {
		return nil, fmt.Errorf("colod already runs this VM here, as process %d", qemu.PID())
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
	a := &api.AdoptAnswer{Pair: c.VMConfig.Name, PID: got.Process.PID, QEMU: got.Machine.Version.String(), Misfits: machine.Compare(c.VMConfig, got, want)}
	foreign := qmp.Foreign{Name: c.VMConfig.Name, Monitor: req.Monitor, OOB: req.OOB, Log: req.Log}
	if taps := got.CardTaps(c.VMConfig); taps != nil {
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
	l, err := c.noteAdoption(got.Process, foreign)
	if err != nil {
		return nil, err
	}
	err = c.Ask(ctx, pair.Ask{Op: pair.OpAdopt, On: true, Force: true})
	if qemu := c.QEMU(); err == nil && (qemu == nil || qemu.PID() != a.PID) {
		err = errors.New("the VM has been started meanwhile, in a different QEMU; see colod status")
	}
	if err != nil {
		// The adoption has failed. The note of a QEMU that colod has released stays in any case.
		// That of another program's QEMU goes if the caller has waited for the answer, and either
		// the ownership record does not name this host as the primary, or colod runs a QEMU here.
		mayForget := l.Offered && ctx.Err() == nil
		if mayForget && (c.Record().Primary != c.Host || c.QEMU() != nil) {
			c.forget() // so that this host does not take the QEMU by itself later
		}
		return a, err
	}
	a.Adopted = true
	return a, nil
}

// inspect returns the virtual hardware of the QEMU behind a monitor socket, and the hardware that
// this QEMU should have.
func (c *Custody) inspect(ctx context.Context, monitor string) (*machine.Running, *qmp.Machine, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	next := c.Size()
	got, want, err := c.Adopter.InspectQEMU(ctx, machine.WithSize(c.VMConfig, next), monitor)
	if err == nil && next != machine.SizeOf(c.VMConfig) && (want.Memory != got.Machine.Memory || want.CPUs != got.Machine.CPUs) {
		// The other program may have started QEMU with the size in the configuration.
		return c.Adopter.InspectQEMU(ctx, c.VMConfig, monitor)
	}
	return got, want, err
}

// noteAdoption stores which QEMU is to be adopted. From then on, Take returns that QEMU wherever
// one would be launched, also after a restart of colod.
func (c *Custody) noteAdoption(p qmp.Process, f qmp.Foreign) (*letGo, error) {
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
