package line

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"
)

// This file applies a line's rate, delay and faults to the frames of one direction. A line is an
// emulated link between two taps, which are its near and its far end (line.go).

// maxBytes limits the frames that are on their way in one direction.
const maxBytes = 32 << 20

// Counts say what has happened to the frames of both directions since the settings were made.
type Counts struct {
	Frames     int // that have entered the line
	Lost       int // by Settings.Loss
	Overflowed int // lost because the queue was full
	Reordered  int
	Duplicated int
	// Recovering has the near end's port of each TCP connection whose sender has retransmitted the
	// segment that the line always drops. See Settings.Holes.
	Recovering []uint16
}

// direction decides when the frames of one direction arrive. Its times count from any fixed start.
type direction struct {
	random  *rand.Rand
	busy    time.Duration // until then, the rate is used up by earlier frames
	lastDue time.Duration // of the frames that keep their order
	frames  []delayed     // the first one is due first
	bytes   int
}

type delayed struct {
	due  time.Duration
	data []byte
}

// admit takes a copy of a frame, unless it is lost.
func (d *direction) admit(now time.Duration, data []byte, s Settings, c *Counts) {
	// Each frame draws all three numbers, so that a seed always hits the same frames.
	isLost, isLate, isDoubled := d.draw(s.Loss), d.draw(s.Reorder), d.draw(s.Duplicate)
	c.Frames++
	if isLost {
		c.Lost++
		return
	}
	d.busy = max(d.busy, now)
	if s.Queue > 0 && d.busy-now > s.Queue || d.bytes > maxBytes {
		c.Overflowed++
		return
	}
	if s.Rate > 0 {
		d.busy += time.Duration(float64(8*len(data)) / s.Rate * float64(time.Second))
	}
	d.lastDue = max(d.lastDue, d.busy+s.RTT/2) // a shorter round trip must not reorder frames
	f := delayed{d.lastDue, bytes.Clone(data)}
	if isLate {
		c.Reordered++
		f.due += max(s.RTT/4, time.Millisecond)
	}
	d.insert(f)
	if isDoubled {
		c.Duplicated++
		d.insert(f)
	}
}

func (d *direction) draw(share float64) bool { return d.random.Float64() < share }

func (d *direction) insert(f delayed) {
	at := len(d.frames)
	for at > 0 && d.frames[at-1].due > f.due {
		at--
	}
	d.frames = slices.Insert(d.frames, at, f)
	d.bytes += len(f.data)
}

// takeDue removes and returns the next frame that is due, or nil.
func (d *direction) takeDue(now time.Duration) []byte {
	if len(d.frames) == 0 || d.frames[0].due > now {
		return nil
	}
	data := d.frames[0].data
	d.frames[0].data = nil
	d.frames, d.bytes = d.frames[1:], d.bytes-len(data)
	return data
}
