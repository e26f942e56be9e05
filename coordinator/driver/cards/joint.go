package cards

import (
	"context"
	"errors"
	"sync"
	"time"

	"colod/compare"
	"colod/coordinator/host/platform"
	"colod/proxy"
)

// joint combines the data paths of several network cards into one. The data paths do not know of
// each other: each compares, holds and releases the output of its own card. joint adds two rules:
//
//   - A checkpoint covers all cards. The VM is paused for it when each card holds its output on
//     both hosts. It is over when each card has released the output that it covers. So a frame on
//     any card leaves only under the rules for one card.
//   - A divergence on one card is a divergence of the VM. It gets a number that is unique among all
//     cards.
//
// In a takeover the cards are promoted at the same time, and the first card sends without waiting
// for the last. That breaks no rule. The ownership record was won before. If the former primary
// still lives, it releases on the other cards only what both copies have sent. Such a frame may
// leave twice, as in every takeover, but never with different content.
type joint struct {
	cards  []*Network
	events func(card int, ev proxy.Event)

	mu     sync.Mutex
	newest uint32 // number of the newest divergence
	// by card: maps the number that the card's engine gave a divergence to the joint number
	numbers []map[uint32]uint32
	covered proxy.Covered // what the ending checkpoint has released so far, on all cards
	// by card: the secondary failed to send some output since the last checkpoint
	silent   []bool
	silences []uint64 // by card; see Cards.Silences
}

func newJoint(n int, events func(int, proxy.Event)) *joint {
	j := &joint{events: events, numbers: make([]map[uint32]uint32, n), silent: make([]bool, n), silences: make([]uint64, n)}
	for i := range j.numbers {
		j.numbers[i] = map[uint32]uint32{}
	}
	return j
}

// maxNumbers bounds how many divergences of a card are remembered for later details.
const maxNumbers = 4096

// event handles an event of a card, on the thread of the card's data path.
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
		return // finishCheckpoint reports the sum of all cards
	}
	j.events(card, ev)
}

// diverged passes a card's divergence on under a number that is unique among all cards. An event
// with Again adds details to an earlier divergence, and gets that one's number.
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
		return // details of a divergence that is forgotten
	}
	ev.ID = n
	// The lock is held, because the receiver recognizes a new divergence by its number, which has
	// to grow.
	j.events(card, ev)
}

func (j *joint) silencesOf(card int) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.silences[card]
}

// onAllCards calls fn for all cards at the same time, and waits for the results.
func (j *joint) onAllCards(fn func(*Network) error) error {
	errs := make([]error, len(j.cards))
	var all sync.WaitGroup
	for i, w := range j.cards {
		all.Go(func() { errs[i] = fn(w) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Speak makes a data path release the VM's output without a secondary. It calls first, which is one
// of three methods. RunUnprotected lets the traffic of an unprotected VM flow, BecomeUnprotected
// lets a primary continue unprotected, and Promote lets a secondary take over. The data path may
// have another role than the caller thinks, such as when its link to the other host was never made.
// Then Speak tries the three methods until one fits the role.
func Speak(ctx context.Context, d platform.VMDataPath, first func(platform.VMDataPath, context.Context) error) error {
	err := first(d, ctx)
	for _, other := range []func(platform.VMDataPath, context.Context) error{platform.VMDataPath.BecomeUnprotected, platform.VMDataPath.Promote, platform.VMDataPath.RunUnprotected} {
		if !errors.Is(err, proxy.ErrRole) {
			break
		}
		err = other(d, ctx)
	}
	return err
}

// RunUnprotected, BecomeUnprotected and Promote use Speak, because the cards of one VM may be in
// different roles. If protection ends while it is being set up, some cards have had no link yet.

func (j *joint) RunUnprotected(ctx context.Context) error {
	return j.onAllCards(func(w *Network) error { return Speak(ctx, w, platform.VMDataPath.RunUnprotected) })
}

func (j *joint) BecomeUnprotected(ctx context.Context) error {
	return j.onAllCards(func(w *Network) error { return Speak(ctx, w, platform.VMDataPath.BecomeUnprotected) })
}

func (j *joint) Promote(ctx context.Context) error {
	return j.onAllCards(func(w *Network) error { return Speak(ctx, w, platform.VMDataPath.Promote) })
}

func (j *joint) Mute(ctx context.Context) error {
	return j.onAllCards(func(w *Network) error { return w.Mute(ctx) })
}

// gather makes a function that is to be called once for each card: done is called with the first
// error, or when all have succeeded.
func (j *joint) gather(done func(error)) func(error) {
	var mu sync.Mutex
	awaited := len(j.cards)
	return func(err error) {
		mu.Lock()
		mustCallDone := awaited > 0
		// An error ends the wait. Later calls find nothing awaited, so done is called only once.
		if awaited--; err != nil {
			awaited = 0
		}
		mustCallDone = mustCallDone && awaited == 0
		mu.Unlock()
		if mustCallDone {
			done(err)
		}
	}
}

// Moment calls found when each card has had a moment at which no client waits. So the busiest card
// decides the time.
func (j *joint) Moment(found func()) {
	one := j.gather(func(error) { found() })
	for _, w := range j.cards {
		w.Moment(func() { one(nil) })
	}
}

// Hold begins checkpoint n on all cards. done is called when all cards hold their output, or one
// fails.
func (j *joint) Hold(n uint64, done func(error)) {
	one := j.gather(done)
	for _, w := range j.cards {
		w.Hold(n, one)
	}
}

// Cover ends checkpoint n on all cards. Meanwhile event adds up in j.covered what each card
// releases.
func (j *joint) Cover(n uint64, at time.Time, done func(error)) {
	j.mu.Lock()
	j.covered = proxy.Covered{N: n}
	j.mu.Unlock()
	one := j.gather(func(err error) {
		if err == nil {
			j.finishCheckpoint()
		}
		done(err)
	})
	for _, w := range j.cards {
		w.Cover(n, at, one)
	}
}

// finishCheckpoint is called when a checkpoint has released its output on all cards. It reports the
// sum of what was released, as an event of the first card.
//
// It also counts the silences. A card's silence is a checkpoint before which the secondary failed
// to send on that card what the primary sent. The supervision uses each card's count to find a
// secondary that has stopped sending on only one card.
func (j *joint) finishCheckpoint() {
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

// Stopped tells the secondary's host when the primary was paused for checkpoint n.
func (j *joint) Stopped(n uint64, at time.Time) {
	for _, w := range j.cards {
		w.Stopped(n, at)
	}
}

// Deaf reports a period in which QEMU may have dropped incoming frames while it paused the VM. Each
// card injects the unacknowledged TCP segments of that period again.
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

// SetBuffered chooses whether the output of all cards waits for a checkpoint without a comparison.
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

// Waits returns how many frames with data the cards have released, and the sum of their waits.
func (j *joint) Waits() (frames uint64, sum time.Duration) {
	for _, w := range j.cards {
		n, d := w.Waits()
		frames, sum = frames+n, sum+d
	}
	return frames, sum
}

// WarmUp returns the longest wait for the secondary shortly after a checkpoint, on any card.
func (j *joint) WarmUp() (longest time.Duration) {
	for _, w := range j.cards {
		longest = max(longest, w.WarmUp())
	}
	return longest
}

func (j *joint) Close() error {
	return j.onAllCards((*Network).Close)
}

func (j *joint) Stats() proxy.Stats {
	all := make([]proxy.Stats, len(j.cards))
	for i, w := range j.cards {
		all[i] = w.Stats()
	}
	return Sum(all)
}

var _ platform.VMDataPath = (*joint)(nil)
