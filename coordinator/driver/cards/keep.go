package cards

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/netfilter"
)

// This file repairs a card's path after other programs have changed or deleted its devices. The
// path is the card's part in the kernel: QEMU's tap, the uplink at the bridge, and the filters
// between them. Watch (watch.go) calls the functions here. The data path (w.data) reads and writes
// the frames on those devices.

// replugLimit is how long the data path may take to open its sockets again.
const replugLimit = 5 * time.Second

// renewRetry is the least time between two attempts to make a path again. A failed attempt may make
// and delete devices, which wakes Watch at once.
const renewRetry = time.Second

// ErrBusy says that the path is being replaced, and was not checked.
var ErrBusy = errors.New("the VM's network path is being changed")

// Keep restores the parts of the path that other programs have removed. It returns why no client
// can reach the VM by this path, or nil. gone says that the tap was deleted. Then Renew makes a new
// tap for the next QEMU. After a failure of Renew, gone says that another attempt is due.
func (w *Network) Keep() (gone bool, err error) {
	if !w.mu.TryRLock() {
		return false, ErrBusy
	}
	defer w.mu.RUnlock()
	if w.renewErr != nil {
		return time.Since(w.renewedAt) >= renewRetry, shortenError(w.renewErr)
	}
	if w.path == nil {
		return false, nil
	}
	repairs, isNewUplink, err := w.path.Repair()
	// The data path's sockets are bound to the former uplink, and must be opened again.
	if isNewUplink {
		ctx, cancel := context.WithTimeout(context.Background(), replugLimit)
		defer cancel()
		err = errors.Join(err, w.data.Replug(ctx))
	}
	if repairs != "" {
		w.Log.Warn().Str("bridge", w.VMConfig.Network.Bridge).Msg("somebody has changed the VM's network devices, and colod has repaired them: " + repairs)
		w.data.Announce()
	}
	if err != nil {
		return errors.Is(err, netfilter.ErrGone), shortenError(err)
	}
	return false, shortenError(w.path.Carrier())
}

// shortenError removes the attempted operation from an error of package netfilter, because the
// device's name says enough.
func shortenError(err error) error {
	e := new(netfilter.Error)
	switch {
	case !errors.As(err, &e):
		return err
	case e.Cure == "":
		return fmt.Errorf("%s: %w", e.Device, e.Err)
	}
	return fmt.Errorf("%s: %w (%s)", e.Device, e.Err, e.Cure)
}

// Renew makes the path again after its tap was deleted. The caller makes sure that the QEMU which
// used the tap has ended.
func (w *Network) Renew() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.renewErr == nil && !w.isOwnTapGone() {
		return nil
	}
	if err := w.closePath(); err != nil {
		w.Log.Warn().Err(err).Msg("cannot remove all of the VM's former network devices")
	}
	if err := w.Open(w.VMConfig.Network.Tap, false); err != nil {
		w.renewErr, w.renewedAt = err, time.Now()
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), replugLimit)
	defer cancel()
	// The output of the next QEMU stays blocked until the pair machine releases it.
	return w.data.Mute(ctx)
}

// isOwnTapGone reports whether the path is on the configuration's tap, and that tap was deleted.
// The caller holds w.mu.
func (w *Network) isOwnTapGone() bool {
	if w.path == nil || w.tap != w.VMConfig.Network.Tap {
		return false
	}
	_, _, err := w.path.Repair()
	return errors.Is(err, netfilter.ErrGone)
}
