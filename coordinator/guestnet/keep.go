package guestnet

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/netfilter"
)

// kept is a Path that others may take apart, and that can be put together again; see [netfilter.Path].
type kept interface {
	Repair() (did string, fresh bool, err error)
	Carrier() error
}

// replugLimit is how long the data path may take to open its sockets again.
const replugLimit = 5 * time.Second

// ErrBusy says that the path is being exchanged, and was not looked at.
var ErrBusy = errors.New("the VM's network path is being changed")

// Keep puts back what others have taken of the path, and says why no client reaches the guest by it, or nil. gone says that
// the tap was deleted: Renew makes another one for the next VM.
func (w *Network) Keep() (gone bool, err error) {
	if !w.mu.TryRLock() {
		return false, ErrBusy
	}
	defer w.mu.RUnlock()
	k, ok := w.path.(kept)
	if !ok {
		return false, nil
	}
	did, fresh, err := k.Repair()
	if fresh {
		if r, ok := w.data.(interface{ Replug(context.Context) error }); ok {
			ctx, cancel := context.WithTimeout(context.Background(), replugLimit)
			defer cancel()
			err = errors.Join(err, r.Replug(ctx))
		}
	}
	if did != "" {
		w.Log.Warn().Str("bridge", w.Pair.Network.Bridge).Msg("somebody has changed the VM's network devices, and colod has repaired them: " + did)
		w.data.Announce()
	}
	if err != nil {
		return errors.Is(err, netfilter.ErrGone), short(err)
	}
	return false, short(k.Carrier())
}

// short leaves out of an error of package netfilter what was attempted: the device says enough.
func short(err error) error {
	e := new(netfilter.Error)
	switch {
	case !errors.As(err, &e):
		return err
	case e.Cure == "":
		return fmt.Errorf("%s: %w", e.Device, e.Err)
	}
	return fmt.Errorf("%s: %w (%s)", e.Device, e.Err, e.Cure)
}

// Renew makes the path again whose tap was deleted. The caller makes sure that no VM is there that has used it.
func (w *Network) Renew() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	k, ok := w.path.(kept)
	if !ok || w.tap != w.Pair.Network.Tap {
		return nil
	}
	if _, _, err := k.Repair(); !errors.Is(err, netfilter.ErrGone) {
		return nil // it was made again already
	}
	if err := w.shut(); err != nil {
		w.Log.Warn().Err(err).Msg("cannot remove all of the VM's former network devices")
	}
	if err := w.Open(w.Pair.Network.Tap, false); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), replugLimit)
	defer cancel()
	return w.data.Mute(ctx)
}
