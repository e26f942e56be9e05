package qmp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
)

// This file has the COLO procedures of one QEMU: prepare a secondary, start COLO, take a
// checkpoint, and leave COLO when the other copy is lost. To QEMU, COLO is a migration that never
// ends. It begins with the first copy, which sends all of the VM's memory while the VM runs
// (first_copy.go). The second monitor is a further QMP connection, for commands that must not wait
// (emergency.go).

const (
	// idleDelay is QEMU's own checkpoint period in ms, so long that only colod triggers
	// checkpoints.
	idleDelay = 10_000_000
	// maxBandwidth of the first copy in bytes/s: QEMU's default of 128 MiB/s would slow the copy
	// down.
	maxBandwidth = 10 << 30
	pollInterval = 5 * time.Millisecond
	// progressInterval is the time between two looks at a first copy while the VM runs. Each look
	// takes QEMU's main lock, and on a busy host the processor, from the VM. The end of the copy is
	// reported by an event.
	progressInterval = 250 * time.Millisecond
	// hangAfter is how long QEMU's main loop may be silent before LostHeartbeat takes it for stuck
	// on a frozen peer. Replies take less than 1 ms.
	hangAfter = 250 * time.Millisecond
)

// PrepareSecondary makes a QEMU launched with incoming listen for the primary's state on the unix
// socket at sock, which must not exist. Each new secondary needs a new path.
func (v *QEMU) PrepareSecondary(ctx context.Context, sock string) error {
	return v.PrepareSecondaryAt(ctx, "unix:"+sock)
}

// PrepareSecondaryAt is [QEMU.PrepareSecondary] for any of QEMU's migration channels.
func (v *QEMU) PrepareSecondaryAt(ctx context.Context, uri string) error {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	if err := v.setColoCapabilities(ctx); err != nil {
		return fmt.Errorf("prepare secondary: %w", err)
	}
	// A takeover must not make QEMU send announcements (RARP) of its own: what the VM's NIC sends
	// is compared, and the address is announced by the host.
	if err := v.mon.Run(ctx, "migrate-set-parameters", map[string]int{"announce-rounds": 0}, nil); err != nil {
		return fmt.Errorf("prepare secondary: %w", err)
	}
	if err := v.mon.Run(ctx, "migrate-incoming", map[string]string{"uri": uri}, nil); err != nil {
		return fmt.Errorf("prepare secondary: %w", err)
	}
	return nil
}

// setColoCapabilities turns x-colo on. QEMU 11 refuses x-colo without return-path; 7.2, 10.0 and
// 10.2 fail with return-path (their source reads COLO's messages as return path messages). So the
// refusal decides, not the version.
//
// Try any further capability with a VM that checks its memory, because a capability that does not
// fit COLO fails only at a takeover.
func (v *QEMU) setColoCapabilities(ctx context.Context) error {
	err := v.setCapabilities(ctx, true, false)
	if IsRefusedWith(err, "return-path") {
		return v.setCapabilities(ctx, true, true)
	}
	if IsRefusedWith(err, "x-colo") && !IsRefusedWith(err, "return-path") {
		return &ColoBrokenError{Version: v.Version(), Seen: "it has no capability x-colo: " + err.Error()}
	}
	return err
}

type capability struct {
	Capability string `json:"capability"`
	State      bool   `json:"state"`
}

// TellMigrations makes QEMU send MIGRATION events, by which somebody else's migration is known.
// QEMU refuses while it is copying the VM.
func (v *QEMU) TellMigrations(ctx context.Context) error {
	return v.setCapability(ctx, capability{"events", true})
}

func (v *QEMU) setCapability(ctx context.Context, caps ...capability) error {
	return v.mon.Run(ctx, "migrate-set-capabilities", map[string]any{"capabilities": caps}, nil)
}

func (v *QEMU) setCapabilities(ctx context.Context, on, returnPath bool) error {
	// MIGRATION events report somebody else's migration. Within COLO there can be none, and each
	// checkpoint would make an event (MIGRATION_PASS) while the VM is paused.
	caps := []capability{{"x-colo", on}, {"events", !on}, {"auto-converge", on}}
	if returnPath {
		caps = append(caps, capability{"return-path", on})
	}
	return v.setCapability(ctx, caps...)
}

// ForgetColo turns off what a QEMU that has left COLO would do at its next migration: QEMU keeps
// its capabilities, and whoever migrates the VM then, by hand or with libvirt, would begin COLO
// again. It has QEMU report such migrations. [QEMU.StartColo] and [QEMU.PrepareSecondary] turn COLO on
// again.
func (v *QEMU) ForgetColo(ctx context.Context) error {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	if err := v.setCapabilities(ctx, false, true); err != nil {
		return fmt.Errorf("forget COLO: %w", err)
	}
	return nil
}

// StartColo copies the state to the secondary behind the unix socket at sock (the state relay's)
// and returns when both copies run in COLO: resumed is the timestamp of the primary's RESUME event,
// at which both copies have the same state. The VM runs during the copy.
//
// After an error the VM keeps running outside COLO, as far as QEMU answers. [ErrColoBroken] means
// that this QEMU will never run COLO; a *[MigrationError] that the start may be tried again.
func (v *QEMU) StartColo(ctx context.Context, sock string) (resumed time.Time, err error) {
	return v.StartColoAt(ctx, "unix:"+sock)
}

// StartColoAt is [QEMU.StartColo] for any of QEMU's migration channels.
func (v *QEMU) StartColoAt(ctx context.Context, uri string) (time.Time, error) {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	ev := v.Subscribe(0)
	defer ev.Close()
	fail := func(err error) (time.Time, error) {
		var typed *ColoBrokenError
		var mig *MigrationError
		if !errors.As(err, &typed) && !errors.As(err, &mig) {
			err = fmt.Errorf("start COLO: %w", err)
		}
		return time.Time{}, errors.Join(err, v.leaveColo())
	}
	was, err := v.QueryStatus(ctx)
	if err != nil {
		return time.Time{}, fmt.Errorf("start COLO: %w", err)
	}
	if !was.Running {
		return time.Time{}, fmt.Errorf("start COLO: the VM is not running (%s): resume it first, because COLO would resume it anyway", was.Status)
	}
	if c, err := v.QueryColo(ctx); err == nil && c.Mode != "none" {
		return time.Time{}, fmt.Errorf("start COLO: the VM is in COLO already, as %s", c.Mode) // another migrate would destroy it
	}
	if err := v.setColoCapabilities(ctx); err != nil {
		return time.Time{}, fmt.Errorf("start COLO: %w", err)
	}
	params := throttleParameters(true)
	maps.Copy(params, map[string]any{"x-checkpoint-delay": idleDelay, "max-bandwidth": maxBandwidth, "downtime-limit": downtimeFirst, "announce-rounds": 0})
	if err := v.mon.Run(ctx, "migrate-set-parameters", params, nil); err != nil {
		return time.Time{}, fmt.Errorf("start COLO: %w", err)
	}
	if err := v.mon.Run(ctx, "migrate", map[string]string{"uri": uri}, nil); err != nil {
		return fail(err)
	}
	var run runState
	watch := v.watchCopy()
	for {
		m, err := v.QueryMigrate(ctx)
		if err != nil {
			return fail(err)
		}
		run.drain(ev)
		if err := watch.saw(ctx, &m); err != nil {
			return fail(err)
		}
		switch m.Status {
		case "colo":
			// The STOP that ends the copy was sent before this status, so a RESUME that is the last
			// of these events is the one that starts both copies.
			if run.resumed() {
				if err := v.endThrottle(ctx); err != nil {
					return fail(err)
				}
				return run.at, nil
			}
		case "completed":
			return fail(&ColoBrokenError{Version: v.Version(), Seen: "its COLO migration ended as an ordinary one"})
		case "failed", "cancelled":
			if strings.Contains(m.ErrorDesc, "invalid message 0x0000") {
				return fail(&ColoBrokenError{Version: v.Version(), Seen: m.ErrorDesc})
			}
			return fail(&MigrationError{Status: m.Status, Desc: m.ErrorDesc})
		}
		if run.coloExit {
			return fail(fmt.Errorf("%w while it started", ErrColoExit))
		}
		wait := pollInterval
		if m.Status == "active" && run.last == "" {
			wait = progressInterval
		}
		select {
		case e, ok := <-ev.C:
			if !ok {
				return fail(ev.Err())
			}
			run.take(e)
		case <-time.After(wait):
		case <-v.Died():
			return time.Time{}, fmt.Errorf("start COLO: %w: %s", ErrQEMUDied, v.DeathReport())
		case <-ctx.Done():
			return fail(fmt.Errorf("migration is %q: %w", m.Status, ctx.Err()))
		}
	}
}

// leaveColo lets the VM run unprotected again after a start that failed.
func (v *QEMU) leaveColo() error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	asked := false
	for {
		m, err := v.QueryMigrate(ctx)
		if err != nil {
			return fmt.Errorf("end migration: %w", err)
		}
		switch m.Status {
		case "colo":
			if _, err := v.lostHeartbeat(ctx); err != nil {
				return err
			}
		case "", "none", "completed", "failed", "cancelled":
			s, err := v.QueryStatus(ctx)
			if err != nil {
				return err
			}
			if s.Running {
				return nil
			}
			if err := v.Cont(ctx); err != nil {
				return fmt.Errorf("resume the VM (%s): %w", s.Status, err)
			}
			return nil
		default:
			if !asked {
				asked = true
				if err := v.mon.Run(ctx, "migrate_cancel", nil, nil); err != nil {
					return fmt.Errorf("end migration: %w", err)
				}
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("end migration (%s): %w", m.Status, ctx.Err())
		}
	}
}

// TriggerCheckpoint asks a primary in COLO for a checkpoint and returns at once. The events STOP
// and RESUME of both sides report its progress; the primary's RESUME means that it is done. QEMU
// swallows a trigger sent while a checkpoint is under way: send one at a time, and again after
// RESUME if anything came up since.
//
// Do not pause the secondary between checkpoints, because a takeover could hang. QEMU's stop
// releases the main lock while it waits for the vCPUs. If a whole checkpoint passes meanwhile, they
// run again, and the main loop waits until the next checkpoint. With KVM, QEMU 7.2 also crashes
// when it loads a checkpoint into a paused VM.
func (v *QEMU) TriggerCheckpoint(ctx context.Context) error {
	if err := v.mon.Run(ctx, triggerCommand, triggerArgs, nil); err != nil {
		return fmt.Errorf("trigger checkpoint: %w", err)
	}
	return nil
}

// Any accepted write to this parameter requests a checkpoint, whatever the value. Outside COLO it
// does nothing.
const triggerCommand = "migrate-set-parameters"

var triggerArgs = map[string]int{"x-checkpoint-delay": idleDelay}

// PrimeCheckpoint prepares the next trigger on the second monitor, where there is one; see
// [Monitor.Prime].
func (v *QEMU) PrimeCheckpoint() {
	if m := v.second(); m != nil {
		m.Prime(triggerCommand, triggerArgs)
	}
}

// FireCheckpoint is TriggerCheckpoint for a caller that does not wait, if the trigger was primed;
// else it reports false, and nothing was done. done is called with the outcome and must not block.
func (v *QEMU) FireCheckpoint(done func(error)) bool {
	m := v.second()
	return m != nil && m.Fire(func(err error) {
		if err != nil {
			err = fmt.Errorf("trigger checkpoint: %w", err)
		}
		done(err)
	})
}

// Checkpoint is one checkpoint as the primary saw it.
type Checkpoint struct {
	Triggered time.Time // just before the trigger was sent, by colod's clock
	Stopped   time.Time // timestamp of STOP, by QEMU's clock
	Resumed   time.Time // timestamp of RESUME, by QEMU's clock
}

// Pause is how long the VM was paused.
func (c Checkpoint) Pause() time.Duration { return c.Resumed.Sub(c.Stopped) }

// Checkpoint takes one checkpoint and waits for its end, also while another one is under way.
// [ErrColoExit] means that it failed because the secondary or the stream is lost: the VM may be
// stopped; [QEMU.LostHeartbeat] resumes it.
func (v *QEMU) Checkpoint(ctx context.Context) (Checkpoint, error) {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	ev := v.Subscribe(0)
	defer ev.Close()
	c := Checkpoint{Triggered: time.Now()}
	asked := make(chan error, 1)
	if !v.FireCheckpoint(func(err error) { asked <- err }) {
		asked <- v.TriggerCheckpoint(ctx)
	}
	defer v.PrimeCheckpoint()
	for {
		select {
		case err := <-asked:
			if err != nil {
				return c, err
			}
		case e, ok := <-ev.C:
			switch {
			case !ok:
				return c, fmt.Errorf("checkpoint: %w", ev.Err())
			case e.Name == EventStop:
				c.Stopped = e.Time
			case e.Name == EventResume && !c.Stopped.IsZero():
				c.Resumed = e.Time
				return c, nil
			case e.Name == EventResume: // of an earlier checkpoint, which may have swallowed the trigger
				if err := v.TriggerCheckpoint(ctx); err != nil {
					return c, err
				}
			case e.Name == EventColoExit:
				return c, fmt.Errorf("checkpoint: %w", ErrColoExit)
			}
		case <-v.Died():
			return c, fmt.Errorf("checkpoint: %w: %s", ErrQEMUDied, v.DeathReport())
		case <-ctx.Done():
			return c, fmt.Errorf("checkpoint: not done: %w", ctx.Err())
		}
	}
}

// LostHeartbeat ends COLO on this side because the other side is lost, and returns when the VM
// runs: a secondary takes over from its own present state, a primary keeps running. resumed is the
// timestamp of the RESUME event; zero if QEMU was not in COLO and nothing had to be done.
//
// It fences nobody: the caller must hold the ownership record and have cut the state relay before.
// As a fallback, a main loop that does not answer is freed by an out-of-band yank of the stream.
func (v *QEMU) LostHeartbeat(ctx context.Context) (resumed time.Time, err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	// Not under coloMu: a checkpoint that waits for a lost peer must not delay this.
	return v.lostHeartbeat(ctx)
}

func (v *QEMU) lostHeartbeat(ctx context.Context) (time.Time, error) {
	ev := v.Subscribe(0)
	defer ev.Close()
	fail := func(err error) (time.Time, error) {
		return time.Time{}, fmt.Errorf("leave COLO: %w", err)
	}
	under := false // an earlier request is being carried out
	if err := v.sendLostHeartbeat(ctx); err != nil {
		var e *Error
		if !errors.As(err, &e) || e.Cause != nil {
			return fail(err)
		}
		// QEMU refuses the command outside COLO, and while it is carrying out an earlier request
		// (in words that differ between versions). In both cases what counts is that the VM runs in
		// the end.
		c, err := v.QueryColo(ctx)
		if err != nil {
			return fail(err)
		}
		s, err := v.QueryStatus(ctx)
		if err != nil {
			return fail(err)
		}
		if c.Mode == "none" && s.Status != "colo" {
			return time.Time{}, nil // running, or stopped by somebody else
		}
		under = true
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var run runState
	asked := false // QEMU was asked to resume a paused VM
	for {
		// QEMU first stops the VM if it runs, then leaves COLO, then starts it. So: out of COLO and
		// running means done, and its RESUME event, sent before that status, is in our queue.
		c, err := v.QueryColo(ctx)
		if err != nil {
			return fail(err)
		}
		if c.Mode == "none" {
			s, err := v.QueryStatus(ctx)
			if err != nil {
				return fail(err)
			}
			run.drain(ev)
			switch {
			case s.Running && (run.resumed() || under):
				return run.at, nil
			case s.Running:
				return fail(fmt.Errorf("the VM runs without a RESUME event: %w", ev.Err()))
			case s.Status == "io-error" && (run.last != "" || asked):
				return run.at, nil // the VM has left COLO, and waits for its own disk
			case (s.Status == "paused" || s.Status == "io-error") && run.last == "" && !asked:
				// The VM was paused before. QEMU 7.2 resumes it anyway; another version may not.
				asked = true
				if err := v.Cont(ctx); err != nil {
					return fail(err)
				}
			case s.Status == "shutdown" || s.Status == "guest-panicked" || s.Status == "internal-error":
				return fail(fmt.Errorf("%w: %s", ErrGuestEnded, s.Status))
			}
		}
		select {
		case e, ok := <-ev.C:
			if !ok {
				return fail(ev.Err())
			}
			run.take(e)
		case <-tick.C:
		case <-v.Died():
			return fail(fmt.Errorf("%w: %s", ErrQEMUDied, v.DeathReport()))
		case <-ctx.Done():
			return fail(fmt.Errorf("the VM does not run yet (COLO mode %s): %w", c.Mode, ctx.Err()))
		}
	}
}

// sendLostHeartbeat sends x-colo-lost-heartbeat; if QEMU does not answer soon, it yanks the stream
// meanwhile.
func (v *QEMU) sendLostHeartbeat(ctx context.Context) error {
	res := make(chan error, 1)
	go func() { res <- v.mon.Run(ctx, "x-colo-lost-heartbeat", nil, nil) }()
	t := time.NewTimer(hangAfter)
	defer t.Stop()
	select {
	case err := <-res:
		return err
	case <-t.C:
	}
	yerr := v.Yank(ctx)
	if err := <-res; err != nil {
		return errors.Join(err, yerr)
	}
	return nil
}

// runState follows STOP and RESUME.
type runState struct {
	last     string
	at       time.Time
	coloExit bool
}

func (r *runState) take(e Event) {
	switch e.Name {
	case EventStop, EventResume:
		r.last, r.at = e.Name, e.Time
	case EventColoExit:
		r.coloExit = true
	}
}

func (r *runState) drain(s *Subscription) {
	for {
		select {
		case e, ok := <-s.C:
			if !ok {
				return
			}
			r.take(e)
		default:
			return
		}
	}
}

func (r *runState) resumed() bool { return r.last == EventResume }
