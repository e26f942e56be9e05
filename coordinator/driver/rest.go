package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"colod/coordinator/pair"
	"colod/netfilter"
	"colod/qmp"
)

// This file ends a driver, in two steps. Rest or RestIf lets the pair machine end its work in an
// orderly way, which is called coming to rest. Close then stops the goroutines, and leaves the VM's
// network in a safe state.
//
// Terms and names from other files:
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).
//   - In Promoting, this host is launching QEMU or taking over.
//   - The data path (d.data) carries the VM's network frames. It rewrites the TCP connections that
//     survived a takeover, because the two copies numbered their bytes differently.
//   - The VM's entry is its part of the configuration. The partner is the host of the VM's other
//     copy.

// restTimeout is how long the pair machine may take to come to rest. A VM that takes longer is left
// with its output blocked, and the next run of colod takes it up.
const restTimeout = 15 * time.Second

// errPrimaryElsewhere keeps Rest from shutting down a VM whose primary is not on this host.
var errPrimaryElsewhere = errors.New("the VM does not run here")

// Rest brings the pair machine to rest, within restTimeout and the VM's grace time. With withVM,
// it first shuts the VM down if the primary is on this host, but does not kill a VM that is too
// slow. A primary on another host keeps running in either case, and only its secondary here ends.
func (d *Driver) Rest(withVM bool) {
	if withVM {
		grace := d.Config().VM.Grace.D()
		ctx, cancel := context.WithTimeout(context.Background(), grace+restTimeout/3)
		err := d.askIf(ctx, pair.Ask{Op: pair.OpStop, Grace: grace, Orderly: true}, func() error {
			if d.loop.machine.Role() != pair.Primary {
				return errPrimaryElsewhere
			}
			return nil
		})
		if err != nil && !errors.Is(err, errPrimaryElsewhere) {
			d.log.Warn().Err(err).Msg("the VM was not stopped")
		}
		cancel()
	}
	d.post(pair.Quit{})
	d.awaitRest()
}

// ErrUnsettled means that this host is between two roles, or that its secondary may be the VM's
// last copy.
var ErrUnsettled = errors.New("the VM is busy")

// RestIf is Rest for a VM that is settled, if allow accepts this host's role. NoRole means that no
// QEMU runs here. The decision and the request to quit are one step of the loop, so no takeover
// begins between them.
func (d *Driver) RestIf(ctx context.Context, allow func(pair.Role) error) error {
	_, alive := qmp.RegisteredTaps(d.dir) // this also finds a QEMU that has not answered yet
	refusal := make(chan error, 1)
	if err := d.loop.callIn(ctx, func() {
		d.step(pair.Tick{Now: d.loop.now()})
		err := d.checkSettled(alive)
		if err == nil {
			role := d.loop.machine.Role()
			if d.loop.machine.State() == pair.Promoting { // its QEMU fails to start
				role = pair.NoRole
			}
			err = allow(role)
		}
		if err == nil {
			d.step(pair.Quit{Reconfigured: true})
		}
		refusal <- err
	}); err != nil {
		return err
	}
	if err := <-refusal; err != nil {
		return err
	}
	d.awaitRest()
	return nil
}

// checkSettled returns ErrUnsettled unless the driver can end without a risk to the VM. alive says
// that a QEMU of the VM runs here. It is called on the loop.
func (d *Driver) checkSettled(alive bool) error {
	m := d.loop.machine
	settled := false
	switch state := m.State(); state {
	case pair.Idle, pair.Ready, pair.Stopped:
		settled = m.Role() == pair.NoRole && !alive && d.QEMU() == nil
	case pair.Promoting:
		// The time between two failed launches counts as settled, because a new entry may fix the
		// failure. No launch is under way while QEMU's worker is idle.
		isBetweenLaunches := m.Cause().IsStartFailure() && d.workers.qemu.doIfIdle(func() {})
		settled = isBetweenLaunches && !alive && d.QEMU() == nil
	case pair.Unprotected, pair.Syncing, pair.Protected, pair.Checkpointing:
		// A primary keeps running without its driver. A secondary ends with its driver, so the
		// other host must be known to run the primary.
		primary := m.PeerStatus(m.Partner())
		if d.doubtsPartner() {
			primary = nil
		}
		settled = m.Role() == pair.Primary || primary != nil && primary.Role == pair.Primary && primary.HasQEMU
		if !settled {
			return fmt.Errorf("%w: QEMU on this host may be the VM's last copy; see colod status", ErrUnsettled)
		}
	}
	if !settled {
		return fmt.Errorf("%w (%s: %s)", ErrUnsettled, m.State().Word(), m.Reason())
	}
	return nil
}

func (d *Driver) awaitRest() {
	select {
	case <-d.loop.exited:
	case <-time.After(restTimeout):
		d.log.Warn().Msg("the VM's protection could not be ended cleanly in time; its QEMU and its network stay as they are")
	}
}

// Close ends the driver. If a QEMU runs, it keeps running, and its path to the network stays.
//
// An unprotected VM stays reachable through the kernel, unless it has connections that survived a
// takeover, and so need colod's rewriting. Then its output is blocked until colod runs again and
// continues these connections, as after a crash. With open, the VM stays reachable even then, and
// only these connections pause.
func (d *Driver) Close(open bool) error { return d.close(open, func() error { return nil }) }

// close ends the driver. before is called once no QEMU can be launched any more.
func (d *Driver) close(open bool, before func() error) error {
	d.supervision.Close()
	defer d.Reports.Close()
	d.loop.call(d.Sessions.end)
	d.cancel()
	d.workers.qemu.close()
	d.workers.witness.close()
	d.workers.disk.close()
	beforeErr := before()
	h := d.qemu.Load()
	if h != nil {
		d.disks.Close(d.turn())
		h.letGo()
	}
	d.watchers.Wait()
	d.workers.path.close()
	close(d.loop.stop)
	<-d.loop.ended
	d.watchers.Wait() // those that the loop has started meanwhile
	d.notes.Close()
	if d.wisher.kept.Wish.Stage != 0 {
		d.wisher.write(d.wisher.kept) // the closed worker may have dropped this write
	}
	d.writeHistory(d.history.Report()) // the closed worker may have dropped this write
	if h == nil {
		return errors.Join(beforeErr, d.data.Close(), d.cards.Remove())
	}
	errs := []error{beforeErr}
	staysReachable := d.loop.machine.State() == pair.Unprotected
	if staysReachable {
		ctx, cancel := context.WithTimeout(context.Background(), pathTimeout)
		defer cancel()
		errs = append(errs, d.data.RunUnprotected(ctx))
		if n := d.data.Stats().Rewritten; n > 0 && !open {
			staysReachable = false
			d.log.Warn().Int("connections", n).Msg("connections that survived a takeover are kept, so the VM is unreachable until colod runs again; with colod host stop it would stay reachable, and only these connections would pause")
		}
	}
	errs = append(errs, d.data.Close())
	if staysReachable {
		// From here on the kernel carries the VM's traffic, without colod.
		errs = append(errs, d.cards.SetMode(netfilter.Pass))
	}
	return errors.Join(append(errs, d.cards.Detach())...)
}

// Discard ends the driver and its QEMU, and removes all that this host stores of the VM. It is for
// a VM that nobody needs any more. The VM's other host is not asked, and may keep running the VM.
func (d *Driver) Discard() error {
	d.Rest(false)
	err := d.close(false, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
		defer cancel()
		return d.clear(ctx)
	})
	for _, dir := range []string{d.dir, d.state, d.Reports.Dir} {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}

// doubtsPartner reports whether the VM's other host may be dead, although the pair machine has not
// been told so. It is called on the loop.
func (d *Driver) doubtsPartner() bool {
	return d.network.IsInDoubt(d.loop.machine.Partner())
}
