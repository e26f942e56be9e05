package cards

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/util/bounded"
)

// Watch repairs the paths of a VM, and reports whether clients can reach the VM by them. A path is
// one network card's devices and filters in the kernel (network.go), which other programs may
// change or delete.
type Watch struct {
	Cards   *Cards
	HasQEMU func() bool        // reports whether the VM has a QEMU on this host
	Alone   func(func())       // runs a function while no QEMU can be launched
	Tell    func(pair.Network) // is called at each change
	// returns why an intact path cannot carry the VM's traffic
	Check func(card int) error
	Log   zerolog.Logger

	lost atomic.Pointer[string] // why no client reaches the VM here; nil: clients do
}

// Problem is why clients do not reach the VM here, or "".
func (w *Watch) Problem() string {
	if s := w.lost.Load(); s != nil {
		return *s
	}
	return ""
}

// watchEvery is how often the VM's network is checked without a notification from the kernel.
const watchEvery = 10 * time.Second

// Run watches until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	changed := make(chan struct{}, 1)
	notice := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	if stop, err := w.Cards.all[0].Platform.WatchNetwork(notice); err != nil {
		fallback.SlowNetworkWatch.Report(ctx, err.Error())
	} else {
		defer stop()
	}
	t := time.NewTicker(watchEvery)
	defer t.Stop()
	// Lost counts the cards by which no client reaches the VM. No check finds -1, so the first
	// result is always reported.
	reported := pair.Network{Lost: -1}
	for {
		began := time.Now()
		now, err := w.repairPaths()
		switch {
		case err != nil: // a path is being replaced: check again soon
			time.AfterFunc(100*time.Millisecond, notice)
		case now != reported:
			reported = now
			w.lost.Store(nil)
			if now.Lost > 0 {
				w.lost.Store(&now.Why)
			}
			w.Tell(now)
		}
		// Changes come in bursts, and there may be many VMs, so the checks take about one hundredth
		// of the time at most. While a path is broken they are more frequent, because the missing
		// part may be back at any moment.
		pause := min(100*time.Since(began), time.Second)
		if reported.Lost > 0 {
			pause = min(pause, 50*time.Millisecond)
		}
		if bounded.Sleep(ctx, pause) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-t.C:
		}
	}
}

// repairPaths repairs the paths of all cards, and returns which are still broken. An error says
// that this cannot be done now.
func (w *Watch) repairPaths() (now pair.Network, err error) {
	var why []string
	for i, card := range w.Cards.all {
		// Keep repairs the card's path. gone says that its tap was deleted, which Keep cannot
		// repair.
		gone, err := card.Keep()
		if err == nil {
			err = w.Check(i)
		}
		switch {
		case err == nil:
			continue
		case errors.Is(err, ErrBusy):
			return now, err
		case gone && !w.HasQEMU():
			w.Alone(func() { w.renew(card) })
		}
		text := strings.ReplaceAll(err.Error(), "\n", "; ")
		if name := w.Cards.Name(i); name != "" {
			text = "network card " + name + ": " + text
		}
		now.Lost++
		why = append(why, text)
	}
	now.Why = strings.Join(why, "; ")
	return now, nil
}

// renew makes the path of a card again after its tap was deleted. It does nothing while QEMU runs,
// because that QEMU has lost the tap for good.
func (w *Watch) renew(card *Network) {
	if w.HasQEMU() {
		return
	}
	isRetry := card.Device() == "" // the first failure was logged, and the status has the last one
	if err := card.Renew(); err != nil && !isRetry {
		w.Log.Warn().Err(err).Msg("the VM's tap was deleted, and cannot be made again")
	}
}
