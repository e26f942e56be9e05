package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"colod/coordinator/pair"
	"colod/proxy"
	"colod/qmp"
)

// restTimeout is how long a pair may take to come to rest. What does not is left mute, and is taken up at the next start.
const restTimeout = 15 * time.Second

// errSpeaksElsewhere keeps a guest from being ended that another node of its pair runs.
var errSpeaksElsewhere = errors.New("the VM does not run here")

// Rest brings the pair to rest, within restTimeout and the guest's grace. withGuest ends the guest if it speaks here; one that
// speaks on another node goes on there, and only its secondary here ends, as it does without.
func (d *Driver) Rest(withGuest bool) {
	if withGuest {
		grace := d.Config().VM.Grace.D()
		ctx, cancel := context.WithTimeout(context.Background(), grace+restTimeout/3)
		err := d.askIf(ctx, pair.Ask{Op: pair.OpStop, Grace: grace}, func() error {
			if d.loop.machine.Role() != pair.Speaker {
				return errSpeaksElsewhere
			}
			return nil
		})
		if err != nil && !errors.Is(err, errSpeaksElsewhere) {
			d.log.Warn().Err(err).Msg("the VM was not stopped")
		}
		cancel()
	}
	d.post(pair.Quit{})
	d.awaitRest()
}

// ErrUnsettled says that a pair is between two roles, or that its secondary may be the guest's last copy.
var ErrUnsettled = errors.New("the VM is busy")

// RestIf is Rest for a pair that is settled, if allow agrees with its role. NoRole means that no VM runs here.
// The decision and the request to quit are one step of the loop, so no takeover begins between them.
func (d *Driver) RestIf(ctx context.Context, allow func(pair.Role) error) error {
	_, alive := qmp.RegisteredTaps(d.dir) // also a VM that has not answered yet
	refusal := make(chan error, 1)
	if err := d.loop.callIn(ctx, func() {
		d.step(pair.Tick{Now: d.loop.now()})
		err := d.checkSettled(alive)
		if err == nil {
			role := d.loop.machine.Role()
			if d.loop.machine.State() == pair.Promoting { // its VM does not start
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

// checkSettled runs on the loop. alive says that a QEMU of the pair runs here.
func (d *Driver) checkSettled(alive bool) error {
	m := d.loop.machine
	settled := false
	switch state := m.State(); state {
	case pair.Idle, pair.Standby, pair.Stopped:
		settled = m.Role() == pair.NoRole && !alive && d.VM() == nil
	case pair.Promoting:
		// Between two failed launches, because a new entry may be the cure. No launch is under way
		// while the VM's worker is idle.
		settled = m.Cause().IsStartFailure() && d.workers.vm.doIfIdle(func() {}) && !alive && d.VM() == nil
	case pair.Solo, pair.Syncing, pair.Protected, pair.Checkpointing:
		primary := m.PeerStatus(m.Partner())
		if d.doubtsPartner() {
			primary = nil
		}
		settled = m.Role() == pair.Speaker || primary != nil && primary.Role == pair.Speaker && primary.HasVM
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

// Close ends the driver. The VM, if one runs, is left as it is, and so is
// its path to the network. A guest that runs alone stays reachable through the kernel, unless connections are left that lived
// through a takeover: then it is mute until colod runs again, which goes on with them, as after a crash. With open it is
// reachable all the same, and such connections stand still.
func (d *Driver) Close(open bool) error { return d.close(open, func() error { return nil }) }

// close ends the driver. before is called once no VM can be launched any more.
func (d *Driver) close(open bool, before func() error) error {
	d.supervision.Close()
	defer d.Reports.Close()
	d.loop.call(d.Sessions.end)
	d.cancel()
	d.workers.vm.close()
	d.workers.arbiter.close()
	d.workers.disk.close()
	ended := before()
	h := d.vm.Load()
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
		d.wisher.write(d.wisher.kept) // the worker may have dropped it
	}
	d.writeHistory(d.history.Report()) // the worker may have dropped it
	if h == nil {
		return errors.Join(ended, d.data.Close(), d.cards.Remove())
	}
	errs := []error{ended}
	alone := d.loop.machine.State() == pair.Solo
	if alone {
		ctx, cancel := context.WithTimeout(context.Background(), pathTimeout)
		defer cancel()
		errs = append(errs, d.data.Solo(ctx))
		if n := d.data.Stats().Rewritten; n > 0 && !open {
			alone = false
			d.log.Warn().Int("connections", n).Msg("connections that survived a takeover are kept, so the VM is unreachable until colod runs again; with colod host stop it would stay reachable, and only these connections would pause")
		}
	}
	errs = append(errs, d.data.Close())
	if alone {
		errs = append(errs, d.cards.SetMode(proxy.Pass))
	}
	return errors.Join(append(errs, d.cards.Detach())...)
}

// Discard ends the driver and its guest here, and removes all that is kept of both. It is for a guest that nobody misses: its
// other node is not asked, and may go on with it.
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

// doubtsPartner reports whether the VM's other host may be dead, although the machine has not been told so. It runs on the loop.
func (d *Driver) doubtsPartner() bool {
	n, is := d.network.(interface{ IsInDoubt(host string) bool })
	return is && n.IsInDoubt(d.loop.machine.Partner())
}
