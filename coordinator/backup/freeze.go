package backup

import (
	"context"
	"errors"
	"net"
	"time"

	"colod/qmp/agent"
)

const (
	// freezeTimeout is how long the guest's agent may take for its file systems.
	freezeTimeout = 10 * time.Second
	// windowsFreeze is that for Windows, which first has each of its services get ready. Programs write meanwhile.
	windowsFreeze = time.Minute
	pingTimeout   = 3 * time.Second
	// thawAgain is the time between two requests to release them.
	thawAgain = 2 * time.Second
)

// freeze asks the guest's agent to freeze the file systems. why says why it has not, or why they have not stood still until the thaw.
func (k *Backups) freeze(ctx context.Context) (thaw func() (why string), why string) {
	none := func() string { return why }
	a := k.Agent()
	if a == nil {
		return none, "the VM has no guest agent (vm.agent)"
	}
	if why := k.Stands(); why != "" {
		return none, why
	}
	k.freezing.Lock()
	defer func() {
		if why != "" {
			k.freezing.Unlock()
		}
	}()
	pctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if err := a.Ping(pctx); err != nil { // nobody waits long for an agent that is not there
		return none, err.Error()
	}
	limit := freezeTimeout
	if a.IsWindows(pctx) {
		limit = windowsFreeze
	}
	fctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := a.Freeze(fctx); err != nil {
		if errors.Is(err, agent.ErrSilent) { // it may still come to it, and the thaw may have failed
			k.Release(a)
		}
		return none, err.Error()
	}
	return func() string {
		defer k.freezing.Unlock()
		return k.thaw(context.WithoutCancel(ctx), a)
	}, ""
}

// thaw lets the guest write again. If its agent does not do that in time, it is asked again and again, and the supervision tells of it. why
// is what the agent has against it: the guest may have written before, as Windows does after ten seconds.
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
		for err != nil && !errors.Is(err, net.ErrClosed) { // the VM has ended
			select {
			case <-k.Ctx.Done():
				return
			case <-time.After(thawAgain):
			}
			err = ask(k.Ctx)
		}
		k.Log.Info().AnErr("agent", err).Msg("the VM's file systems are no longer frozen")
	})
	return why
}

// Frozen says that the guest's programs wait for its file systems.
func (k *Backups) Frozen() error {
	if a := k.frozen.Load(); a == nil || a != k.Agent() {
		return nil
	}
	return errors.New("the VM's file systems are frozen for a backup, and the guest agent does not thaw them: restart qemu-guest-agent in the VM, or reset it with colod reset")
}

// Release lets a guest write again that was frozen for a backup by a node or a colod that has failed since. Right after a takeover its agent may
// be slow, so it is asked until it answers. a is nil for a guest without one.
func (k *Backups) Release(a *agent.Client) {
	if a == nil || !k.replicates() {
		return
	}
	k.Go(func() {
		for !k.unfrozen(a) {
			select {
			case <-k.Ctx.Done():
				return
			case <-time.After(thawAgain):
			}
		}
	})
}

// unfrozen reports whether no earlier backup has left the guest frozen, or the VM has ended.
func (k *Backups) unfrozen(a *agent.Client) bool {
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
