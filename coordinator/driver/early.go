package driver

import (
	"context"
	"slices"

	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/proxy"
)

// beginEarly saves the checkpoint two round trips, if it is for a difference and the state relay can.
// It is called before the data paths hold.
func (d *Driver) beginEarly(s *protection, a pair.Hold) {
	if !slices.ContainsFunc(a.Reasons, proxy.IsDifference) {
		return
	}
	if r, ok := s.Relay().(platform.EarlyRelay); ok && r.ReplyEarly(a.N) {
		for _, card := range d.cards.Each() {
			card.BeginEarly(a.N)
		}
	}
}

// awaitBegin returns when the secondary's data paths have begun checkpoint n. It is called on the
// goroutine of the state connection.
func (d *Driver) awaitBegin(ctx context.Context, n uint64) error {
	cards := d.cards.Each()
	begun := make(chan struct{}, len(cards))
	for _, card := range cards {
		card.AwaitBegin(n, func() { begun <- struct{}{} })
	}
	for range cards {
		select {
		case <-begun:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
