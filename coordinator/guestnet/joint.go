package guestnet

import (
	"context"
	"errors"
	"sync"
	"time"

	"colod/compare"
	"colod/coordinator/platform"
	"colod/proxy"
)

// joint makes one of the data paths of several network cards. None of them knows of the others: each compares, holds and
// releases what is said on its card. What joint sees to:
//
//   - A checkpoint is of all cards. The guest is stopped for it when each card holds its output on both nodes, and it is over when
//     each has let out what it covers. So a frame on any card leaves only under the rules for one card.
//   - A divergence on one card is the pair's, under a number that no other card's has.
//
// In a takeover the cards are promoted at the same time, and the first one speaks without waiting for the last. That breaks no
// rule: the record is won before, and on the others the former primary, should it live, still releases only what both guests say.
// Such a frame may leave twice, as in every takeover, and never differently.
type joint struct {
	cards  []*Network
	events func(card int, ev proxy.Event)

	mu       sync.Mutex
	newest   uint32              // number of the newest divergence
	numbers  []map[uint32]uint32 // by card: the number of a divergence by that of its engine
	covered  proxy.Covered       // by the checkpoint that ends, up to now
	silent   []bool              // cards on which the secondary's guest was missed since the last checkpoint
	silences []uint64
}

func newJoint(n int, events func(int, proxy.Event)) *joint {
	j := &joint{events: events, numbers: make([]map[uint32]uint32, n), silent: make([]bool, n), silences: make([]uint64, n)}
	for i := range j.numbers {
		j.numbers[i] = map[uint32]uint32{}
	}
	return j
}

// maxNumbers bounds the divergences of a card of which more may become known.
const maxNumbers = 4096

// event takes an event of a card, on its data path's thread.
func (j *joint) event(card int, ev proxy.Event) {
	switch ev := ev.(type) {
	case proxy.Diverged:
		j.diverged(card, ev)
		return
	case proxy.Covered:
		j.mu.Lock()
		defer j.mu.Unlock()
		if ev.N == j.covered.N {
			j.covered.Frames += ev.Frames
			j.covered.Bytes += ev.Bytes
			j.covered.Longest = max(j.covered.Longest, ev.Longest)
		}
		return // told when that of all cards is known
	}
	j.events(card, ev)
}

func (j *joint) diverged(card int, ev proxy.Diverged) {
	j.mu.Lock()
	defer j.mu.Unlock()
	known := j.numbers[card]
	if !ev.Again {
		if len(known) >= maxNumbers {
			clear(known)
		}
		j.newest++
		known[ev.ID] = j.newest
		if ev.Reason == compare.ReasonSilenceSecondary {
			j.silent[card] = true
		}
	}
	n, ok := known[ev.ID]
	if !ok {
		return // more about one that is forgotten
	}
	ev.ID = n
	j.events(card, ev) // with the lock: whoever listens knows a new one by its number, which has to grow
}

func (j *joint) silencesOf(card int) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.silences[card]
}

// role gives all cards their role at the same time.
func (j *joint) role(fn func(*Network) error) error {
	errs := make([]error, len(j.cards))
	var all sync.WaitGroup
	for i, w := range j.cards {
		all.Go(func() { errs[i] = fn(w) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Speak has a guest's output let out alone, by first. What a data path is may be less than the caller thinks, such as when its
// link was never made: then it is another way that leads there.
func Speak(ctx context.Context, d platform.GuestPath, first func(platform.GuestPath, context.Context) error) error {
	err := first(d, ctx)
	for _, other := range []func(platform.GuestPath, context.Context) error{platform.GuestPath.GoSolo, platform.GuestPath.Promote, platform.GuestPath.Solo} {
		if !errors.Is(err, proxy.ErrRole) {
			break
		}
		err = other(d, ctx)
	}
	return err
}

// The cards of one guest may be in different roles: when protection ends while it is being made, some have had no link yet.

func (j *joint) Solo(ctx context.Context) error {
	return j.role(func(w *Network) error { return Speak(ctx, w, platform.GuestPath.Solo) })
}

func (j *joint) GoSolo(ctx context.Context) error {
	return j.role(func(w *Network) error { return Speak(ctx, w, platform.GuestPath.GoSolo) })
}

func (j *joint) Promote(ctx context.Context) error {
	return j.role(func(w *Network) error { return Speak(ctx, w, platform.GuestPath.Promote) })
}

func (j *joint) Mute(ctx context.Context) error {
	return j.role(func(w *Network) error { return w.Mute(ctx) })
}

// gather makes a function that is to be called once for each card: done is called with the first error, or when all have succeeded.
func (j *joint) gather(done func(error)) func(error) {
	var mu sync.Mutex
	left := len(j.cards)
	return func(err error) {
		mu.Lock()
		tell := left > 0
		if left--; err != nil {
			left = 0
		}
		tell = tell && left == 0
		mu.Unlock()
		if tell {
			done(err)
		}
	}
}

// Moment is found when each card has had one. It is then that of the card with the most work.
func (j *joint) Moment(found func()) {
	one := j.gather(func(error) { found() })
	for _, w := range j.cards {
		w.Moment(func() { one(nil) })
	}
}

func (j *joint) Hold(n uint64, done func(error)) {
	one := j.gather(done)
	for _, w := range j.cards {
		w.Hold(n, one)
	}
}

func (j *joint) Cover(n uint64, at time.Time, done func(error)) {
	j.mu.Lock()
	j.covered = proxy.Covered{N: n}
	j.mu.Unlock()
	one := j.gather(func(err error) {
		if err == nil {
			j.over()
		}
		done(err)
	})
	for _, w := range j.cards {
		w.Cover(n, at, one)
	}
}

// over: a checkpoint has let out on all cards what it covers.
func (j *joint) over() {
	j.mu.Lock()
	covered := j.covered
	for i, was := range j.silent {
		if was {
			j.silences[i]++
		}
	}
	clear(j.silent)
	j.mu.Unlock()
	j.events(0, covered)
}

func (j *joint) Stopped(n uint64, at time.Time) {
	for _, w := range j.cards {
		w.Stopped(n, at)
	}
}

func (j *joint) Deaf(from, to time.Time) {
	for _, w := range j.cards {
		w.Deaf(from, to)
	}
}

func (j *joint) SecondaryStopped(at time.Time) {
	for _, w := range j.cards {
		w.SecondaryStopped(at)
	}
}

func (j *joint) SecondaryResumed(at time.Time) {
	for _, w := range j.cards {
		w.SecondaryResumed(at)
	}
}

func (j *joint) SetCheckpointCost(c time.Duration) {
	for _, w := range j.cards {
		w.SetCheckpointCost(c)
	}
}

func (j *joint) SetBuffered(on bool) {
	for _, w := range j.cards {
		w.SetBuffered(on)
	}
}

func (j *joint) Announce() {
	for _, w := range j.cards {
		w.Announce()
	}
}

func (j *joint) Waits() (frames uint64, sum time.Duration) {
	for _, w := range j.cards {
		n, d := w.Waits()
		frames, sum = frames+n, sum+d
	}
	return frames, sum
}

func (j *joint) WarmUp() (longest time.Duration) {
	for _, w := range j.cards {
		longest = max(longest, w.WarmUp())
	}
	return longest
}

func (j *joint) Close() error {
	return j.role((*Network).Close)
}

func (j *joint) Stats() proxy.Stats {
	all := make([]proxy.Stats, len(j.cards))
	for i, w := range j.cards {
		all[i] = w.Stats()
	}
	return Sum(all)
}

var _ platform.GuestPath = (*joint)(nil)
