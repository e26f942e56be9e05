package nativespeed

import (
	"slices"
	"time"
)

// This file models the checkpoints of a native program as if it were a protected VM. A turn is the
// program's run between two checkpoints, and the controller plans its length (controller.go). In a
// look, the sampler counts the changes among one page per MiB. A frame is a page of memory, and a
// scan finds the changed ones (memory.go). cost.go computes each pause.

// program is what runs in a modelled VM.
type program interface {
	// runUntil lets it run until its clock is near a time, stops it, and returns the clock.
	runUntil(time.Duration) time.Duration
	copyPages(m *memory, onlySamples bool)
}

// These follow the sampler of coordinator/driver/cadence, which reads a running VM by the real clock.
const (
	sampleEvery  = 40 * time.Millisecond
	leastSamples = 6
	recentEpochs = 2
	horizon      = 10 * time.Second // the default checkpoint.idle_interval
)

const (
	// scanEvery bounds how long a process can live unseen, and a change can be undone unseen.
	scanEvery = time.Second
	// nearEnough is by how much a turn may be too short. A program cannot be stopped more exactly.
	nearEnough = 500 * time.Microsecond
)

// pair models two hosts that protect the program. Several such models watch one run of the program,
// because its clock does not count their pauses.
type pair struct {
	system     string
	gbit       float64
	controller controller
	stream     *stream
	most       int // checkpoints, after which it has seen enough

	plan    plan
	began   time.Duration // the present turn, by the program's clock
	ahead   time.Duration // its part before the last checkpoint was loaded
	looks   [2]int        // changed samples at its last two looks, the newer one first
	scan    uint32        // of the last checkpoint
	now     time.Duration // the simulated clock, which counts the pauses
	carried []lastTurn    // by frame

	ran     time.Duration // in the turns that a checkpoint has ended
	pauses  []time.Duration
	bytes   int
	longest time.Duration // of the whole checkpoints, for which output is held
}

// lastTurn is the last one in which a frame has changed.
type lastTurn struct {
	number int // from 1; 0: none
	began  time.Duration
}

// begin makes the first copy, and shows the controller a VM that was idle so far.
func (p *pair) begin(m *memory, clock time.Duration) {
	p.stream.write(m, m.listChanged(0))
	for range 2 {
		p.now += horizon
		p.plan = p.controller.decide(checkpoint{Now: p.now, Cost: idlePause, Bytes: idleBytes})
	}
	p.began, p.scan = clock, m.scans
}

// checkDue reports whether a checkpoint is due, and takes the sampler's look if there is one.
func (p *pair) checkDue(m *memory, clock time.Duration, sampled bool) bool {
	if p.plan.Interval > 0 && clock >= p.began+p.ahead+p.plan.Interval-nearEnough {
		return true
	}
	if !sampled || p.plan.Allowed == 0 || clock < p.began+p.ahead {
		return false
	}
	changed := m.countChangedSamples(p.scan)
	due := changed >= max(int(p.plan.Allowed/mib), leastSamples)
	if due && changed >= 2*p.looks[1] { // a sudden load
		p.plan.RunsAhead = false
	}
	p.looks = [2]int{changed, p.looks[0]}
	return due
}

// takeCheckpoint needs a memory that was scanned just now.
func (p *pair) takeCheckpoint(m *memory, clock time.Duration) {
	changed := m.listChanged(p.scan)
	rewritten, fresh := p.weighChanges(m, changed)
	st := p.stream.write(m, changed)
	length, wire := st.computePause(p.gbit)
	if p.ahead, p.looks = 0, [2]int{}; p.plan.RunsAhead {
		p.ahead = st.computeAhead(length)
	}
	ran, pause := clock-p.began, length-p.ahead
	p.longest = max(p.longest, length)
	p.now += ran + pause
	p.plan = p.controller.decide(checkpoint{
		Now: p.now + p.ahead, Cost: length, Ahead: p.ahead, Bytes: uint64(idleBytes + st.bytes), Wire: uint64(wire),
		Zeros: uint64(st.zeros), Fresh: uint64(fresh), Rewritten: rewritten,
	})
	p.began, p.scan = clock, m.scans
	p.ran, p.pauses, p.bytes = p.ran+ran, append(p.pauses, pause), p.bytes+st.bytes
}

// weighChanges returns what the sampler tells the controller of a turn: the share of pages that had
// changed shortly before too, and pace.Details.Fresh.
func (p *pair) weighChanges(m *memory, changed []int) (rewritten, fresh float64) {
	p.carried = append(p.carried, make([]lastTurn, len(m.frames)-len(p.carried))...)
	now := lastTurn{len(p.pauses) + 1, p.began}
	for _, n := range changed {
		last := p.carried[n]
		if p.carried[n] = now; last.number > 0 && now.number-last.number <= recentEpochs {
			rewritten += 1 / float64(len(changed))
		}
		switch {
		case !m.frames[n].isSample:
		case last.number == 0:
			fresh += mib
		case last.number+1 < now.number:
			fresh += mib * min(float64(now.began-last.began)/float64(horizon), 1)
		}
	}
	return rewritten, fresh
}

// computePausedShare is in percent of the simulated time.
func (p *pair) computePausedShare() float64 {
	paused := sum(p.pauses)
	return 100 * float64(paused) / float64(p.ran+paused)
}

func sum(all []time.Duration) (total time.Duration) {
	for _, d := range all {
		total += d
	}
	return total
}

// protect runs a program for a length of its own time, in the turns that the models' controllers
// choose. A model that has had no checkpoint by then gets one.
func protect(prog program, length time.Duration, pairs ...*pair) {
	m := newMemory()
	clock := prog.runUntil(0)
	m.scan(prog, false)
	for _, p := range pairs {
		p.begin(m, clock)
	}
	end, sampled, scanned := clock+length, clock, clock
	for pairs = slices.Clone(pairs); len(pairs) > 0 && clock < end; {
		next := sampled + sampleEvery
		for _, p := range pairs {
			if p.plan.Interval > 0 {
				next = min(next, p.began+p.ahead+p.plan.Interval)
			}
		}
		clock = prog.runUntil(next)
		samples := clock >= sampled+sampleEvery-clockTick
		if samples {
			m.scan(prog, true)
			sampled = clock
		}
		due := slices.DeleteFunc(slices.Clone(pairs), func(p *pair) bool {
			return !p.checkDue(m, clock, samples) && (clock < end || len(p.pauses) > 0)
		})
		if len(due) > 0 || clock >= scanned+scanEvery {
			m.scan(prog, false)
			scanned = clock
		}
		for _, p := range due {
			p.takeCheckpoint(m, clock)
		}
		pairs = slices.DeleteFunc(pairs, func(p *pair) bool { return len(p.pauses) == p.most })
	}
}
