package pace

import (
	"math"
	"time"
)

// This file keeps a checkpoint within Config.MaxPause, which the package calls the bound or the
// longest pause. It learns what checkpoints cost and how fast the VM changes memory, and derives
// the interval from that. price.go limits how much of the VM's time the additional checkpoints may
// take.
//
// The cost of a checkpoint is the time that it takes. The interval is how long the VM runs between
// two checkpoints. The sampler (package cadence) estimates meanwhile how much memory has changed,
// and asks for a checkpoint early. The constant most (pace.go) stands for an interval without end.

const (
	// Checkpoints are planned to take a part of the longest pause, because their length varies.
	// Where a VM writes new memory, shorter intervals cost little, so the part is small. Where it
	// rewrites the same memory, shorter intervals cost much, so the part is large. At the large
	// part a checkpoint is due at once.
	partNew       = 0.4
	partRewritten = 0.7

	// leastAllowed is the least changed memory that is worth a checkpoint, in bytes. If less takes
	// too long, the cause is not the memory, and more checkpoints would only keep the VM from
	// running.
	leastAllowed = 2 << 20
	// A checkpoint with up to mostSmall bytes measures the fixed cost, and a larger one the cost
	// per byte.
	mostSmall = 2 * leastAllowed
	// assumedPerByte, in nanoseconds, is the cost of memory of which nothing is known: that of 1
	// Gbit/s.
	assumedPerByte = 8.5

	// New memory costs several times more as soon as the secondary lags and lacks the pages. So a
	// checkpoint must also fit into partWorst of the longest pause at the highest cost per byte of
	// the last worstMemory checkpoints or so.
	partWorst   = 0.8
	worstMemory = 64
	// A checkpoint must also fit if this share of its pages has to cross the network, whatever was
	// measured.
	usualMisses = 0.7

	// leastRunPart: between two checkpoints, the VM runs for at least this part of the longest
	// pause.
	leastRunPart = 20
	// mostGrowth is the factor by which the interval grows at most in one step.
	mostGrowth = 4
	// A VM fills new memory in bursts, so the interval has to fit its highest rate. This share of
	// that rate is remembered at each checkpoint, and for each longest pause that the VM has run.
	// Less is remembered at a checkpoint that carries next to nothing.
	peakKept, peakKeptIdle = 0.93, 0.25
	// slowRate, in bytes per nanosecond, is slow enough for the sampler to ask for a checkpoint in
	// time.
	slowRate = 0.012
)

// pauseBound keeps checkpoints shorter than a bound, by taking them often enough. If the VM changes
// memory faster than checkpoints carry it, the VM then runs and pauses in short turns.
type pauseBound struct {
	longest time.Duration // 0: there is no bound

	fixed   time.Duration // the cost of a checkpoint that carries next to nothing
	perByte float64       // the cost of a changed byte, in nanoseconds
	worst   float64       // the highest perByte lately
	wire    float64       // the cost of a byte that crosses the network, the lowest lately
	// share of the changed memory that the VM had changed shortly before, too
	rewritten float64
	// bytes per nanosecond at which the VM has changed memory, the highest lately
	peak float64
	// the longest run that keeps the next checkpoint within the bound; 0: any
	interval time.Duration
}

// observe learns from a checkpoint and adjusts the interval. The VM had run for ran, and changed
// that many bytes.
//
// The model is cost = fixed + perByte * changed. allowedBytes solves it for the bytes that fit into
// the planned pause, and the next interval is ran, scaled by allowed / changed. For example, a VM
// that has changed 20 MiB in 100 ms, where 10 MiB are allowed, next runs for 50 ms.
func (b *pauseBound) observe(ran time.Duration, changed float64, cost time.Duration) {
	if b.longest == 0 {
		return
	}
	b.learnCost(changed, cost)
	b.learnPeak(ran, changed)
	room := b.computeRoom(ran, changed)
	if room >= 2 && (b.interval == 0 || ran < b.interval/2) {
		// A short run changes more per second than a long one, so this run is no reason to change
		// the interval.
		return
	}
	next := float64(ran) * min(room, mostGrowth)
	// A VM that mostly fills new memory may do so in a burst that is too fast for the sampler. So
	// the interval must also fit the highest recent rate.
	if b.rewritten < 0.5 && b.peak > slowRate {
		next = min(next, b.allowedBytes(partRewritten)/b.peak)
	}
	b.interval = max(time.Duration(next), b.longest/leastRunPart, b.fixed/2)
	if b.interval >= most {
		b.interval = 0
	}
}

// computeRoom returns by which factor the next checkpoint may carry more than this one.
//
// A VM is slow if it changes memory at no more than slowRate, which is 12 MB/s. Such a VM may use
// the large part (partRewritten). Otherwise a service that touches a few MiB after each checkpoint
// would look like one that fills new memory, and would keep a short interval for ever.
func (b *pauseBound) computeRoom(ran time.Duration, changed float64) float64 {
	planned := b.allowedBytes(partNew + (partRewritten-partNew)*b.rewritten)
	slow := min(b.allowedBytes(partRewritten), slowRate*float64(ran))
	return max(planned, slow) / max(changed, 1)
}

// learnCost updates the model from one checkpoint. A large checkpoint measures perByte. A small one
// measures fixed, and moves a low perByte back toward assumedPerByte. whole is the cost per byte if
// nothing of the cost were fixed. A quarter of it is the least that a large checkpoint measures,
// even if fixed is estimated too high.
func (b *pauseBound) learnCost(changed float64, cost time.Duration) {
	whole := float64(cost) / max(changed, 1)
	if changed > mostSmall {
		// A higher cost counts at once, and a lower cost only by half.
		seen := max(float64(cost-b.fixed)/changed, whole/4)
		b.perByte = max(seen, (b.perByte+seen)/2)
		b.worst = max(seen, b.worst+(seen-b.worst)/worstMemory)
		return
	}
	seen := max(cost-time.Duration(changed*min(b.perByte, assumedPerByte)), 0)
	if b.fixed == 0 {
		b.fixed = seen
	}
	// One checkpoint may be long because the host was busy.
	b.fixed += (min(seen, 2*b.fixed+b.longest/10) - b.fixed) / 4
	// The next load may be one whose pages the secondary lacks.
	b.perByte = min(max(b.perByte, (b.perByte+assumedPerByte)/2), whole)
	b.worst = b.perByte + max(b.worst-b.perByte, 0)*(1-1.0/worstMemory)
}

// learnPeak lets the remembered highest rate decay, and raises it if this run was faster. A run
// that has changed no more than leastAllowed never raises it.
func (b *pauseBound) learnPeak(ran time.Duration, changed float64) {
	kept := math.Pow(peakKept, max(float64(ran)/float64(b.longest), 1))
	switch {
	case changed > leastAllowed:
		b.peak = max(b.peak*kept, changed/float64(ran+1))
	case changed > leastAllowed/4:
		b.peak *= kept
	default:
		b.peak *= min(kept, peakKeptIdle)
	}
}

// learnWire learns the network's speed from the bytes that a checkpoint has sent. The network is at
// least as fast as it has been.
func (b *pauseBound) learnWire(sent float64, cost time.Duration) {
	if sent > mostSmall {
		b.wire = min(b.wire+(assumedPerByte-b.wire)/worstMemory, max(float64(cost-b.fixed), 0)/sent)
	}
}

// allowedBytes is the changed memory with which a checkpoint takes this part of the longest pause.
// It is the smaller of two amounts: what fits into part at the present cost per byte, and what fits
// into partWorst at the worst cost. The worst cost counts only for the share of memory that is new,
// and not for the share that the VM rewrites.
func (b *pauseBound) allowedBytes(part float64) float64 {
	// If the fixed cost alone is too long, rare checkpoints are the best that can be done.
	fit := func(part, perByte float64) float64 {
		return max(part*float64(b.longest)-float64(b.fixed), float64(b.fixed)) / max(perByte, 0.01)
	}
	worst := b.perByte + max(max(b.worst, usualMisses*b.wire)-b.perByte, 0)*(1-b.rewritten)
	return max(min(fit(part, b.perByte), fit(partWorst, worst)), leastAllowed)
}
