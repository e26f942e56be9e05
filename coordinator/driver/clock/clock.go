// Package clock decides when the guest's clock has to be set, and has the guest agent set it.
// "Guest" is the operating system inside the VM. [Keeper] makes the decisions, and is pure. [Guest]
// talks to the agent.
//
// A VM that is paused, as for each checkpoint, does not see the time pass. Afterwards the guest's
// clock is behind by the length of the pause. colod knows how long each pause was, and the guest
// agent can read the clock and set it. The clock is only ever set forward.
//
// QEMU stops the clock before it reports that the VM is paused, because the virtual CPUs first have
// to finish their work. Over many pauses this unreported time adds up, so it is learned from the
// measurements.
//
// A correction by the agent takes time, during which a busy guest loses more. So the clock is set
// before it is far behind. It is set ahead of the host's clock, by what the guest will lose in half
// of the time to the next correction.
//
// Some agents cannot advance the clock by a step. They can only set it to a given time, which has
// passed when they get to it. If the clock is less far behind than the agent is slow, it would then
// go back. So with such a "rough" agent the clock is set rarely. A "prompt" agent is the opposite:
// a program waits in the guest, and reads and sets the clock at the same moment.
package clock

import (
	"math"
	"time"
)

// Bound is how far a guest's clock may be from its host's.
const Bound = 100 * time.Millisecond

// Rough is how far behind the clock must be before it is set by an agent that cannot advance it.
const Rough = time.Second

const (
	enough = Bound / 3 // a lag that is worth a correction
	// The time between two corrections of a clock that loses a third of the time.
	between = 150 * time.Millisecond
	// How long a measurement stays valid, because oscillators drift too.
	renew = 30 * time.Second
	// The time between two requests to an agent that does not answer; after the first failure a
	// quarter of it.
	silence = 5 * time.Second

	memory = 300 * time.Millisecond // the time over which the loss is averaged
	// A pause that exceeds twice the usual length by this much says little about the next pauses.
	hiccup = 5 * time.Millisecond
	weight = 0.2              // the weight of the newest pause in the usual length
	exact  = time.Millisecond // the error that a correction adds
	// The expected lag may be wrong by 1/part of the time lost in pauses
	part  = 16
	drift = 2000 // and by 1/drift of all the time since the last measurement
)

// Keeper follows one guest's clock. Times are since any fixed moment. The zero value is ready to
// use.
//
// The lag is how far the guest's clock is behind the host's. The caller reports each pause with
// Lost, and measures the lag when Due says so. A prompt agent corrects the clock by Lead as it
// measures, and the caller reports that with Followed. For any other agent the caller calls
// Measured. If Measured returns a step, the caller calls Set, has the agent correct the clock, and
// calls Done.
type Keeper struct {
	Rough bool // the agent can only set the clock, not advance it

	lag    time.Duration // at the last measurement
	within time.Duration // the error bound of lag
	known  bool          // lag was measured
	at     time.Duration // when lag was measured
	lost   time.Duration // the time lost in pauses since then
	pauses int           // the number of pauses since then
	step   time.Duration // the size of a correction under way, which the clock does not have yet
	quiet  time.Duration // the agent is not asked before this time
	failed int           // requests in a row that had no answer
	took   time.Duration // how long it takes to measure and set the clock
	prompt bool          // the agent sets the clock when it reads it

	rate   float64       // the share of the time that pauses take, as of paused
	paused time.Duration // when the last pause ended
	usual  time.Duration // the usual length of a pause
	untold time.Duration // the part of a pause that passes before QEMU reports it
}

// Lost notes that a pause of length d has ended.
func (k *Keeper) Lost(now, d time.Duration) {
	d += k.untold
	k.lost += d
	k.pauses++
	counts := min(d, 2*k.usual+hiccup)
	k.usual += time.Duration(weight * float64(counts-k.usual))
	k.rate = k.estimateLossRate(now) + float64(counts)/float64(memory)
	k.paused = now
}

// estimateLossRate returns the share of the time that pauses take at present.
func (k *Keeper) estimateLossRate(now time.Duration) float64 {
	return k.rate * math.Exp(-float64(now-k.paused)/float64(memory))
}

// predictLoss returns how much time the guest will lose while its clock is being set.
func (k *Keeper) predictLoss(now time.Duration) time.Duration {
	return time.Duration(k.estimateLossRate(now) * float64(k.took))
}

// Lag is how far the clock is behind now, below 0 if it is ahead; ok is false before the first
// measurement.
func (k *Keeper) Lag() (lag time.Duration, ok bool) { return k.lag + k.lost + k.step, k.known }

// Due reports whether the clock is to be measured now.
func (k *Keeper) Due(now time.Duration) bool {
	if now < k.quiet {
		return false
	}
	lag, ok := k.Lag()
	worth := enough
	switch {
	case k.Rough:
		worth = Rough
	case k.prompt:
		// Before the next pause takes the clock further away.
		worth = max(enough-k.usual-k.Lead(now), enough/4)
	}
	return !ok || lag+k.predictLoss(now) >= worth || now-k.at >= renew
}

// Lead is how far ahead of the host's clock a prompt agent is to set the guest's clock: what the
// guest loses until the next correction. A pause that is far longer than the others then leaves the
// clock within the bound.
func (k *Keeper) Lead(now time.Duration) time.Duration {
	return min(time.Duration(k.estimateLossRate(now)*float64(between)), Bound/2)
}

// Followed notes a measurement by a prompt agent, which set the clock forward by step at the same
// moment. took is how long both took together.
func (k *Keeper) Followed(now, lag, within, step, took time.Duration) {
	k.learn(now, lag, within)
	k.lag -= step
	k.took, k.failed, k.prompt = took, 0, true
}

// Failed notes a request that the agent did not answer, and delays the next request.
func (k *Keeper) Failed(now time.Duration) {
	k.quiet = now + silence>>max(2-k.failed, 0)
	k.failed++
}

// Measured notes a measured lag with the error bound within. It returns the step by which the clock
// is to be set forward, or 0 for no correction, and how far ahead of the host's clock it would then
// be. took is how long it takes to measure the clock and to set it.
func (k *Keeper) Measured(now, lag, within, took time.Duration) (step, ahead time.Duration) {
	k.learn(now, lag, within)
	k.took, k.failed, k.prompt = took, 0, false
	if k.Rough {
		if k.lag < Rough || k.within > Rough/4 {
			return 0, 0
		}
		return k.lag, 0
	}
	// The guest keeps losing time while the agent sets the clock. If that loss is large, the
	// correction aims ahead of the host's clock to make up for it.
	coming := k.predictLoss(now)
	if k.lag+coming < enough {
		return 0, 0
	}
	if coming > enough/2 {
		ahead = min(coming*3/2, Bound*9/10) // limited, because the loss may end
	}
	// A late answer can make the lag seem larger than it is, and the clock is never set back. So
	// most of a large error is left to the next measurement.
	ahead -= max(k.within-Bound/2, 0)
	// A correction that is late by less than its step does not set the clock back.
	if step = k.lag + ahead; step <= 2*k.within || step < enough {
		return 0, 0
	}
	return step, ahead
}

// learn combines a measurement with the expected lag, which is the last lag plus the pauses since.
// The answer of a busy agent alone is exact only to half of the time that the answer took. Each of
// the two values is a range, and the true lag is taken to be in their overlap. If the ranges do not
// overlap, the measurement alone counts. Lag that the pauses do not explain adjusts k.untold, the
// unreported time of each pause.
func (k *Keeper) learn(now, lag, within time.Duration) {
	if k.known {
		expected, n := k.lag+k.lost, time.Duration(k.pauses)
		err := k.within + k.lost/part + n*k.untold/2 + (now-k.at)/drift
		low, high := max(lag-within, expected-err), min(lag+within, expected+err)
		if low <= high {
			lag, within = (low+high)/2, (high-low)/2
		}
		if n > 0 {
			missed := float64(lag-expected) / float64(n)
			k.untold = min(max(k.untold+time.Duration(weight*missed), 0), k.usual/2)
		}
	}
	k.lag, k.within, k.known, k.at, k.lost, k.pauses = lag, within, true, now, 0, 0
}

// Set notes that a correction has begun. The clock will be ahead of the host's by ahead, less what
// is lost meanwhile. Call [Keeper.Done] when the correction has ended.
func (k *Keeper) Set(now, ahead time.Duration) {
	k.step = k.lag + k.lost + ahead
	k.lag, k.within, k.at, k.lost, k.pauses = -ahead, k.within+exact, now, 0, 0
}

// Done notes the end of a correction.
func (k *Keeper) Done() { k.step = 0 }

// Forget discards the measurements, for a clock of which nothing is known any more.
func (k *Keeper) Forget() { k.known, k.quiet, k.lag, k.lost, k.pauses, k.step = false, 0, 0, 0, 0, 0 }
