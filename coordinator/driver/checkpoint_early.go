package driver

import (
	"context"
	"slices"

	"colod/coordinator/pair"
)

// The files checkpoint_*.go hold the driver's part of a checkpoint. The pair machine orders the
// steps (coordinator/pair/checkpoint.go), and these files decide the timing. In the order in which
// a checkpoint meets them:
//
//   - checkpoint_request.go asks the pair machine for a checkpoint when output waits for one.
//   - checkpoint_gather.go delays that request briefly, so that one checkpoint serves many clients.
//   - checkpoint_slow_disk.go postpones a background checkpoint while a disk is slow.
//   - checkpoint_early.go, this file, begins the checkpoint without waiting for the other host.
//   - checkpoint_turns.go keeps other work on QEMU out of the checkpoint.
//   - checkpoint_lead.go lets the primary resume before the secondary has loaded the state.
//   - checkpoint_level.go releases the output, and chooses whether both copies resume together.
//   - checkpoint_long_pauses.go handles checkpoints that take longer than their limits.
//
// The steps themselves are holdOutput (path.go), trigger (qemu.go), and then cover and
// finishCheckpoint (path.go). docs/decisions/README.md gives the reasons.
//
// Without the code below, a checkpoint would begin with two round trips. In the first, the data
// paths of the two hosts exchange the marks "begin" and "ready". In the second, the primary's QEMU
// asks the secondary's QEMU to stop. If the state relay on the primary's host replies in place of
// the secondary, the mark, the request and the state travel together. The state relay carries the
// VM's memory between the two QEMUs (package relay). It belongs to a session (type protection),
// which is the time in which one primary and one secondary belong together.

// beginEarly lets the state relay reply in place of the secondary, if the relay can. That saves the
// checkpoint two round trips. It is called before the data paths hold the output.
//
// A Lead lets the primary resume before the secondary has the state (checkpoint_lead.go). runsAhead
// says that this checkpoint is to use it. isBuffered says that the output of the epoch was held for
// the checkpoint, and not compared.
func (d *Driver) beginEarly(s *protection, a pair.Hold, runsAhead, isBuffered bool) {
	// The primary does not run ahead in a switchover, because whatever it does after that
	// checkpoint is discarded.
	s.findLead().Allow(runsAhead && !slices.Contains(a.Reasons, "switchover"))
	r := s.Relay()
	switch {
	case r == nil:
		// The session has no state connection.
	case slices.Contains(a.Reasons, "reset"):
		// The VM has rebooted. An early checkpoint could overtake the notice of that reboot.
	case isBuffered:
		// In a buffered epoch the data paths exchange no marks, or they complete the exchange
		// before QEMU is asked.
		r.ReplyEarly(0)
	case r.ReplyEarly(a.N):
		// The relay will reply early, so the data paths must not wait for their round trip either.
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
