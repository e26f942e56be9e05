package pair

import "time"

// cadence is when checkpoints come that nobody asks for. In epochs a guest that talks needs them more often than a quiet one.
type cadence struct {
	talking time.Duration // the longest time between two while the guest talks; 0: as for a quiet one
	covered time.Duration // when the last one ended
	talk    Talks         // what was heard of the guest since it began
	late    bool          // the next one is due, and waits for a good moment
}

// A checkpoint that is due waits for a moment at which no client waits for the guest: at most for one of so many parts of the time between two,
// and for longestLate.
const (
	latePart    = 10
	longestLate = time.Second
)

// SetIntervals changes Config.IdleInterval, and says how far apart checkpoints are at most when the guest talks; 0: no less far.
// Both count from the end of the next checkpoint on, or from the next event.
func (m *Machine) SetIntervals(idle, talking time.Duration) {
	m.cfg.IdleInterval, m.ckpt.cadence.talking = idle, talking
}

// scheduleNext sets the time of the next checkpoint after one that has just ended.
func (c *checkpointer) scheduleNext() {
	c.cadence.covered, c.cadence.late = c.clock.now, false
	if c.cfg.IdleInterval > 0 {
		c.clock.set(timerIdle, c.cfg.IdleInterval)
	}
	c.noteTraffic(c.cadence.talk)
}

// noteTraffic brings the next checkpoint forward, because output waits for it or the secondary
// lacks the guest's input.
func (c *checkpointer) noteTraffic(ev Talks) {
	cad := &c.cadence
	cad.talk.Sent, cad.talk.Heard = cad.talk.Sent || ev.Sent, cad.talk.Heard || ev.Heard
	at := c.clock.deadlines[timerIdle]
	if cad.talking == 0 || at == 0 || !cad.talk.Sent && !cad.talk.Heard {
		return
	}
	next := c.clock.now + cad.talking
	if cad.talk.Sent {
		next = max(cad.covered+cad.talking, c.clock.now)
	}
	if next < at {
		c.clock.set(timerIdle, next-c.clock.now)
	}
}

// postponeOnce lets a checkpoint that is due wait for a moment at which no client waits for the
// guest. It returns false if the checkpoint has waited already, and in epochs, where output waits
// for it.
func (c *checkpointer) postponeOnce() bool {
	if c.cadence.late || c.cadence.talking != 0 {
		return false
	}
	c.cadence.late = true
	c.out.emit(FindMoment{})
	c.clock.set(timerIdle, min(c.cfg.IdleInterval/latePart, longestLate))
	return true
}
