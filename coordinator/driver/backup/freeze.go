package backup

import (
	"context"
	"errors"
	"net"
	"time"

	"colod/internal/util/bounded"
	"colod/qmp/agent"
)

// This file freezes and thaws the VM's file systems through the guest agent. Programs in the VM
// cannot write while the file systems are frozen, so a thaw is retried until it succeeds.

const (
	// freezeTimeout is how long the guest agent may take to freeze or thaw the file systems.
	freezeTimeout = 10 * time.Second
	// windowsFreeze is the limit for a freeze in Windows, which first lets each of its services
	// prepare. Programs can still write meanwhile.
	windowsFreeze = time.Minute
	pingTimeout   = 3 * time.Second
	// thawAgain is the time between two requests to thaw the file systems.
	thawAgain = 2 * time.Second
)

// freeze asks the guest agent to freeze the file systems. If they are not frozen, why has the
// reason. The caller must call thaw, which returns a reason if the file systems did not stay frozen
// until then.
func (k *Backups) freeze(ctx context.Context) (thaw func() (why string), why string) {
	none := func() string { return why }
	a := k.Agent()
	if a == nil {
		return none, "the VM has no guest agent (vm.agent)"
	}
	if why := k.Stands(); why != "" {
		return none, why
	}
	if a.IsAbsent() {
		return none, "the VM runs no guest agent (qemu-guest-agent)"
	}
	k.freezing.Lock()
	defer func() {
		if why != "" {
			k.freezing.Unlock()
		}
	}()
	pctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if err := a.Ping(pctx); err != nil { // do not wait long for an agent that does not run
		return none, err.Error()
	}
	limit := freezeTimeout
	if a.IsWindows(pctx) {
		limit = windowsFreeze
	}
	fctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := a.Freeze(fctx); err != nil {
		// A silent agent may still freeze later, and the thaw after the failed freeze may have
		// failed too.
		if errors.Is(err, agent.ErrSilent) {
			k.Release(a)
		}
		return none, err.Error()
	}
	return func() string {
		defer k.freezing.Unlock()
		return k.thaw(context.WithoutCancel(ctx), a)
	}, ""
}

// thaw lets the VM write again. If the guest agent does not thaw in time, it is asked again in the
// background, and [Backups.Frozen] reports the problem meanwhile.
//
// why is the agent's error if it refused. The VM may then have written before the thaw, as Windows
// does after ten seconds.
func (k *Backups) thaw(ctx context.Context, a *agent.Client) (why string) {
	ask := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, freezeTimeout)
		defer cancel()
		_, err := a.Thaw(ctx)
		return err
	}
	err := ask(ctx)
	if err == nil {
		return ""
	}
	if refused := (*agent.Error)(nil); errors.As(err, &refused) {
		why = err.Error()
		sctx, cancel := context.WithTimeout(ctx, pingTimeout)
		defer cancel()
		if still, err := a.Frozen(sctx); err == nil && !still {
			return why
		}
	}
	k.Log.Error().Err(err).Msg("the VM's file systems are frozen for a backup, and the guest agent does not thaw them; colod keeps trying")
	k.frozen.Store(a)
	k.Go(func() {
		defer k.frozen.CompareAndSwap(a, nil)
		for err != nil && !errors.Is(err, net.ErrClosed) { // ErrClosed: QEMU has ended
			if bounded.Sleep(k.Ctx, thawAgain) != nil {
				return
			}
			err = ask(k.Ctx)
		}
		k.Log.Info().AnErr("agent", err).Msg("the VM's file systems are no longer frozen")
	})
	return why
}

// Frozen returns an error while the guest agent fails to thaw the file systems, so that programs in
// the VM cannot write.
func (k *Backups) Frozen() error {
	if a := k.frozen.Load(); a == nil || a != k.Agent() {
		return nil
	}
	return errors.New("the VM's file systems are frozen for a backup, and the guest agent does not thaw them: restart qemu-guest-agent in the VM, or reset it with colod reset")
}

// Release thaws file systems that were frozen for a backup by a host or a colod that has failed
// since. The guest agent may be slow right after a takeover, so it is asked until it answers. a is
// nil for a VM without an agent.
func (k *Backups) Release(a *agent.Client) {
	if a == nil || !k.replicates() {
		return
	}
	k.Go(func() {
		_ = bounded.Poll(k.Ctx, thawAgain, func() (bool, error) { return k.thawIfFrozen(a), nil })
	})
}

// thawIfFrozen thaws the file systems if an earlier backup has left them frozen. It returns false
// if the agent must be asked again: it has not answered, and QEMU has not ended.
func (k *Backups) thawIfFrozen(a *agent.Client) bool {
	k.freezing.Lock()
	defer k.freezing.Unlock()
	ctx, cancel := context.WithTimeout(k.Ctx, pingTimeout)
	defer cancel()
	frozen, err := a.Frozen(ctx)
	if err != nil {
		refused := (*agent.Error)(nil)
		return errors.As(err, &refused) || errors.Is(err, net.ErrClosed)
	}
	if frozen {
		k.Log.Warn().Msg("the VM's file systems were frozen for a backup that has failed; they are being thawed")
		k.thaw(k.Ctx, a)
	}
	return true
}
