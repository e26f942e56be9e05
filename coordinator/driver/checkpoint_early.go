package driver

import (
	"context"
	"slices"

	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/proxy"
)

// beginEarly saves the checkpoint two round trips, if the state relay can. It is called before the data
// paths hold. Without a lead, the primary would be paused until the secondary has stopped. That is
// short only if the secondary has just answered.
func (d *Driver) beginEarly(s *protection, a pair.Hold, runsAhead, isBuffered bool) {
	lead := s.findLead()
	// What a guest does after the checkpoint of a switchover is discarded.
	lead.Allow(runsAhead && !slices.Contains(a.Reasons, "switchover"))
	r, ok := s.Relay().(platform.EarlyRelay)
	switch {
	case !ok, lead == nil && !slices.ContainsFunc(a.Reasons, proxy.IsDifference):
	case lead != nil && slices.Contains(a.Reasons, "reset"): // it must not overtake the notice of the reboot
	case lead != nil && isBuffered:
		// The data paths exchange no marks, or complete that before QEMU is asked.
		r.ReplyEarly(0)
	case r.ReplyEarly(a.N):
		for _, card := range d.cards.Each() {
			card.BeginEarly(a.N)
		}
	}
}

// awaitBegin returns when the secondary's data paths have begun checkpoint n. It is called on the
// goroutine of the state connection.
func (d *Driver) awaitBegin(ctx context.Context, n uint64) error {
	if n == 0 {
		return nil
	}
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
