package lag

import (
	"math/rand/v2"
	"time"
)

// This file models a protected VM in ticks of a millisecond. Its samples follow the code that makes
// the real ones: driver.readWaits, the data path's measurePace, and the disk stream's Backlog.

const (
	tick = time.Millisecond
	mib  = 1 << 20
)

// site describes the secondary's host and the link to it. Rates are bytes per second.
type site struct {
	wake     time.Duration // mean time until the secondary's QEMU reacts to anything
	qemuRate int           // at which that QEMU takes state and writes
	linkRate int
	queue    time.Duration // what a full link adds to each round trip
	seek     time.Duration // what the disk needs for a flush, or for each MiB of a bulk write
}

// load describes what the VM does, beside answering a client that needs no disk.
type load struct {
	bulk    int           // bytes that a writer sends at once
	rest    time.Duration // of that writer, after each write
	synced  int           // writers that each append 4 KiB and flush, without a rest
	changed int           // bytes of memory per second of running
	differs time.Duration // running time between two responses that differ
}

// modelRequest is a request to the other host's disk. It has an answer when its bytes have crossed
// the link, and the time has then passed.
type modelRequest struct {
	number          uint64
	bytes           int
	takes           time.Duration
	isFlush, isBulk bool
}

// The steps of a checkpoint.
const (
	running  = iota
	stopping // the secondary has yet to stop
	draining // the primary waits for its disk requests
	sending
	loading
)

type model struct {
	site
	load
	random *rand.Rand
	sample Sample
	now    time.Duration

	requests  []modelRequest
	numbered  uint64
	writers   int           // synced writers that wait for a request
	nextBulk  time.Duration // negative while a bulk write is open
	step      int
	stepEnds  time.Duration
	ran       time.Duration // since the last checkpoint
	state     int           // bytes that the checkpoint has yet to send
	isLate    bool
	askedAt   time.Duration // when the client has asked, or will ask
	twinAt    time.Duration // when the secondary has its answer; 0 if the client rests
	responses int
}

func newModel(s site, l load, seed uint64) *model {
	m := &model{site: s, load: l, random: rand.New(rand.NewPCG(seed, 0))}
	m.sample.Name, m.sample.Checkpoints, m.sample.Disks.Answers = "s", 1, 1
	return m
}

// react returns how long the secondary's QEMU takes for one reaction.
func (m *model) react() time.Duration {
	took := m.wake/2 + time.Duration(m.random.Int64N(int64(m.wake)))
	if len(m.requests) > 0 && m.requests[0].bytes > 0 {
		took += m.queue
	}
	return took
}

func (m *model) ask(r modelRequest) {
	m.numbered++
	r.number, r.takes = m.numbered, r.takes+m.react()
	m.requests = append(m.requests, r)
}

// pass lets some time pass, and returns the sample at its end.
func (m *model) pass(span time.Duration) Sample {
	for range span / tick {
		m.now += tick
		room := m.serveDisk(min(m.linkRate, m.qemuRate) / 1000)
		if m.step == running {
			m.runVM()
		} else {
			m.takeCheckpoint(room)
		}
	}
	s := m.sample
	s.IsPaused = m.step != running
	if s.IsPaused {
		s.Turn = OtherTurn
	}
	for i, r := range m.requests {
		if i == 0 {
			s.Disks.Oldest = r.number
		}
		if s.Disks.IsFlushing = s.Disks.IsFlushing || r.isFlush; !r.isFlush && s.Disks.OldestWrite == 0 {
			s.Disks.OldestWrite = r.number
		}
	}
	return s
}

// serveDisk works on the open requests for a tick. It returns how many bytes the link has left.
func (m *model) serveDisk(room int) int {
	open, flushes := m.requests[:0], 0
	for _, r := range m.requests {
		sent := min(r.bytes, room)
		room, r.bytes, m.sample.Disks.Bytes = room-sent, r.bytes-sent, m.sample.Disks.Bytes+uint64(sent)
		if r.bytes == 0 {
			r.takes -= tick
		}
		if r.bytes > 0 || r.takes > 0 {
			open = append(open, r)
			continue
		}
		m.sample.Disks.Answers++
		switch {
		case r.isBulk:
			m.nextBulk = m.now + m.rest
		case r.isFlush:
			m.writers--
		default:
			flushes++
		}
	}
	m.requests = open
	for range flushes {
		m.ask(modelRequest{takes: m.seek, isFlush: true})
	}
	return room
}

func (m *model) runVM() {
	const rest, fair, timeout, idleInterval = 50 * tick, 50 * tick, 200 * tick, 10 * time.Second
	m.ran += tick
	if m.bulk > 0 && m.nextBulk >= 0 && m.now >= m.nextBulk {
		m.nextBulk = -1
		m.ask(modelRequest{bytes: m.bulk, takes: m.seek * time.Duration(m.bulk/mib), isBulk: true})
	}
	for ; m.writers < m.synced; m.writers++ {
		m.ask(modelRequest{bytes: 4096})
	}
	waited := m.now - m.askedAt
	switch {
	case waited < 0:
	case m.twinAt == 0:
		m.twinAt = m.now + m.react()
	case m.now >= m.twinAt:
		m.sample.OutputWait += max(min(2*(waited-fair), waited), 0)
		m.responses, m.askedAt, m.twinAt = m.responses+1, m.now+rest, 0
	case waited >= timeout:
		m.isLate = true
	}
	if m.isLate || m.differs > 0 && m.ran >= m.differs || m.ran >= idleInterval {
		m.step, m.stepEnds = stopping, m.now+m.react()
		m.state = 256<<10 + int(int64(m.changed)*m.ran.Milliseconds()/1000)
	}
}

func (m *model) takeCheckpoint(room int) {
	switch {
	case m.now < m.stepEnds:
	case m.step == stopping:
		m.step = draining
	case m.step == draining && len(m.requests) == 0:
		m.step = sending
	case m.step == sending:
		sent := min(m.state, room)
		m.sample.StateBytes += uint64(sent)
		if m.state -= sent; m.state == 0 {
			m.step, m.stepEnds = loading, m.now+m.react()
		}
	case m.step == loading:
		m.sample.Checkpoints++
		if m.isLate {
			m.sample.LateCheckpoints++
			m.sample.OutputWait += 150 * tick
		}
		m.step, m.ran, m.isLate = running, 0, false
		if m.askedAt <= m.now {
			m.responses, m.askedAt, m.twinAt = m.responses+1, m.now+50*tick, 0
		}
	}
}
