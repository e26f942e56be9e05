package guestnet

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

// Watch keeps the paths of a guest together and tells whether clients reach the guest by them.
type Watch struct {
	Cards *Cards
	HasVM func() bool
	Alone func(func())         // runs something where no VM is launched meanwhile
	Tell  func(pair.Network)   // is told of each change
	Check func(card int) error // says why a path that is whole cannot carry the guest; may be nil
	Log   zerolog.Logger

	lost atomic.Pointer[string] // why no client reaches the guest here; nil: they do
}

// Problem is why clients do not reach the guest here, or "".
func (w *Watch) Problem() string {
	if s := w.lost.Load(); s != nil {
		return *s
	}
	return ""
}

// watchEvery is how often the guest's network is looked at without a notice of the kernel.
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
	said := pair.Network{Lost: -1}
	for {
		began := time.Now()
		now, err := w.look()
		switch {
		case err != nil:
			time.AfterFunc(100*time.Millisecond, notice)
		case now != said:
			said = now
			w.lost.Store(nil)
			if now.Lost > 0 {
				w.lost.Store(&now.Why)
			}
			w.Tell(now)
		}
		// Changes come in crowds, and there may be many pairs: looks take one hundredth of the time at most. What is missing may be back
		// at any moment.
		pause := min(100*time.Since(began), time.Second)
		if said.Lost > 0 {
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

// look repairs the paths of all cards. An error says that this cannot be done now.
func (w *Watch) look() (now pair.Network, err error) {
	var why []string
	for i, card := range w.Cards.all {
		gone, err := card.Keep()
		if err == nil && w.Check != nil {
			err = w.Check(i)
		}
		switch {
		case err == nil:
			continue
		case errors.Is(err, ErrBusy):
			return now, err
		case gone && !w.HasVM():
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

// renew makes the path of a card again whose tap was deleted, unless there is a VM, which has lost it for good.
func (w *Watch) renew(card *Network) {
	if w.HasVM() {
		return
	}
	if err := card.Renew(); err != nil {
		w.Log.Warn().Err(err).Msg("the VM's tap was deleted, and cannot be made again")
	}
}
