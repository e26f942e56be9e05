package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
)

// This file answers colod restart and colod reboot. The request is stored as a wish (package
// restart), so that another host completes the restart if this one fails. The driver shuts the VM
// down, and calls StartWished when the start is due. The request's handler only waits for that.
//
// A wish is a stored request to restart a VM. Its phase is Ending while the VM shuts down, Late if
// the VM has not done so in time, and None without a wish. In an ownership record, Ended says that
// the VM is shut down.

// startWait is how long a request waits for the start of a VM that is off.
const startWait = time.Minute

// restart runs on the primary's host. It stores the wish, and waits while the VM's hosts complete
// it. A VM that is off is simply started, unless the request is an orderly one (a reboot).
func (s *Server) restart(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	var req api.OpRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	who, name, killed := caller(r), d.Name(), ""
	start, err := makeAsk(&api.OpRequest{Grace: req.Grace}, pair.OpStart, d.Config(), who)
	switch err = cmp.Or(err, s.roster.CheckRestart(s.ctx, name)); {
	case err != nil:
	case !req.Orderly && d.LastRecord().Ended:
		err = s.startVM(s.ctx, d, start, &req, who)
	default:
		x := restart.Wish{Stage: restart.ShutDown, Why: restart.Restart, Grace: start.Grace, Orderly: req.Orderly || start.Orderly}
		if req.Orderly {
			x.Why = restart.Reboot
		}
		err = s.audited(api.AuditEntry{Pair: name, What: "restart", Who: who, Args: map[string]any{"orderly": req.Orderly}}, func(*api.AuditEntry) (err error) {
			killed, err = s.restartVM(r.Context(), cmp.Or(s.roster.Driver(name), d), x, who)
			return err
		})
	}
	if err != nil {
		verb := "restart"
		if req.Orderly {
			verb = "reboot"
		}
		refuse(w, http.StatusConflict, fmt.Sprintf("%s %s: %v", verb, name, err))
		return
	}
	st, _ := s.daemon.VMStatus(name)
	st.Killed = killed
	reply(w, http.StatusOK, st)
}

// checkShutdown returns why the VM cannot be shut down here, or would not react to a reboot.
func checkShutdown(m *pair.Machine, name string, isReboot bool) error {
	switch {
	// A restart resumes a paused VM and ends a crashed one, so it needs no VM that reacts.
	case !isReboot && (m.Role() == pair.Primary || m.State() == pair.Stopped):
	case m.State() == pair.Stopped:
		return fmt.Errorf("the VM is off; colod start %s starts it", name)
	case m.Halted() != "":
		return fmt.Errorf("%s, so it cannot shut down; colod reset %s resets it", m.Halted(), name)
	case m.Paused():
		return fmt.Errorf("the VM is paused; run colod resume %s first", name)
	case m.Role() != pair.Primary || !m.HasQEMU():
		return fmt.Errorf("the VM does not run: %s", m.Reason())
	}
	return nil
}

// restartVM stores the wish x, and polls until the restart has succeeded, failed or taken too long.
// If the VM did not shut itself down and was powered off, killed says why.
func (s *Server) restartVM(ctx context.Context, d *driver.Driver, x restart.Wish, who api.AuditWho) (killed string, err error) {
	name, ops := d.Name(), s.findOperations(d.Name())
	st, _ := s.daemon.VMStatus(name)
	x.Changes = len(st.Pending) > 0
	ops.asker.Store(&who)
	defer ops.asker.Store(nil)
	// Only a start attempt other than this one belongs to the new wish.
	earlier := ops.attempt.Load()
	if err := d.StoreWish(s.ctx, x, func(m *pair.Machine) error { return checkShutdown(m, name, x.Why == restart.Reboot) }); err != nil {
		return "", err
	}
	for lastSeenUp := time.Now(); ; time.Sleep(lookEvery / 5) {
		d = cmp.Or(s.roster.Driver(name), d) // new settings may have replaced the driver
		progress, record := d.ReadWish(), d.LastRecord()
		switch attempt := ops.attempt.Load(); {
		case s.ctx.Err() != nil || ctx.Err() != nil:
			return "", errors.New("the wait has ended, but the restart continues; see colod status")
		// This host is starting the VM, so keep waiting.
		case attempt != earlier && attempt.isRunning():
		// The wish was cancelled, or is gone while the VM is off. The wish is read again, because
		// it may have changed while the ownership record was read.
		case progress.Wish.Stage == restart.Cancelled, progress.Phase == restart.None && record.Ended && d.ReadWish() == progress:
			return "", errors.New("the VM was shut down on purpose meanwhile, and stays off")
		// This host's attempt is over. Its failure is the result only if the VM is still this
		// host's.
		case attempt != earlier && (attempt.err == nil || record.Primary == s.cfg.Node):
			if attempt.err != nil && record.Ended {
				return "", fmt.Errorf("the VM is off, and colod keeps trying to start it: %w", attempt.err)
			}
			return attempt.killed, attempt.err
		case progress.Phase == restart.None && !record.Ended: // another host has started the VM
			return "", nil
		case progress.Phase == restart.Late:
			cure := fmt.Sprintf("To power it off and start it, run colod shutdown %s --now, and then colod start %[1]s", name)
			if x.Why == restart.Reboot {
				cure = fmt.Sprintf("--grace gives it more time, and colod reset %s resets it", name)
			}
			return "", fmt.Errorf("the VM has not shut down within %s, and was not powered off. If it shuts down in the next %.0f minutes, colod starts it again. %s",
				x.Grace, restart.Patience.Minutes(), cure)
		case progress.Phase == restart.Ending: // startWait counts from the end of the shutdown
			lastSeenUp = time.Now()
		case time.Since(lastSeenUp) > startWait:
			return "", errors.New("the VM is off, and colod starts it as soon as it can; colod status shows the obstacle")
		}
	}
}

// startAttempt is one start of a VM for a wish.
type startAttempt struct {
	killed string // why the VM was powered off before this start, or ""
	done   chan struct{}
	err    error // set before done is closed
}

func (a *startAttempt) isRunning() bool {
	if a == nil {
		return false
	}
	select {
	case <-a.done:
		return false
	default:
		return true
	}
}

// StartWished starts a VM with its pending settings, when its driver finds that the start for a
// wish is due. Applying the settings may replace that driver. So the end of ctx ends only the wait,
// and the next driver's call joins the running attempt.
func StartWished(ctx context.Context, s *Server, name string) error {
	o, d := s.findOperations(name), s.roster.Driver(name)
	if d == nil {
		return errors.New("the VM's settings are being changed")
	}
	a := o.attempt.Load()
	if !a.isRunning() {
		a = &startAttempt{killed: pair.FindKill(d.LastRecord().Reason), done: make(chan struct{})}
		who := *cmp.Or(o.asker.Load(), &api.AuditWho{Name: "colod"})
		o.attempt.Store(a)
		go func() {
			defer close(a.done)
			a.err = s.startVM(s.ctx, d, pair.Ask{Op: pair.OpStart, Wished: true}, &api.OpRequest{}, who)
		}()
	}
	select {
	case <-a.done:
		return a.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
