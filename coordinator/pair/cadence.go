package pair

import "time"

// cadence times the periodic checkpoints, which no divergence and no operator asks for. In epoch
// mode, output is not compared, and waits for the next checkpoint. A VM with network traffic then
// needs checkpoints more often than a quiet VM.
type cadence struct {
	talking time.Duration // longest interval while the VM has traffic; 0 = as for a quiet VM
	covered time.Duration // when the last checkpoint ended
	talk    Talks         // the VM's traffic since the last checkpoint began
	late    bool          // the next checkpoint is due, and waits for a good moment
}

// A checkpoint that is due waits for a moment at which no client waits for the VM. It waits at most
// for the interval between checkpoints divided by latePart, and at most for longestLate.
const (
	latePart    = 10
	longestLate = time.Second
)

// SetIntervals sets Config.IdleInterval to idle. talking is the longest time between checkpoints
// while the VM has network traffic; with 0, traffic does not shorten the interval. Both count from
// the end of the next checkpoint on, or from the next event.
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
// lacks the VM's input.
func (c *checkpointer) noteTraffic(ev Talks) {
	cad := &c.cadence
	cad.talk.Sent, cad.talk.Heard = cad.talk.Sent || ev.Sent, cad.talk.Heard || ev.Heard
	at := c.clock.deadlines[timerIdle]
	// Nothing changes if traffic sets no interval, no checkpoint is scheduled, or the VM is quiet.
	if cad.talking == 0 || at == 0 || !cad.talk.Sent && !cad.talk.Heard {
		return
	}
	// For input alone, the interval counts from now. Output is waiting, so for output the interval
	// counts from the last checkpoint.
	next := c.clock.now + cad.talking
	if cad.talk.Sent {
		next = max(cad.covered+cad.talking, c.clock.now)
	}
	if next < at {
		c.clock.set(timerIdle, next-c.clock.now)
	}
}

// postponeOnce lets a checkpoint that is due wait for a moment at which no client waits for the VM.
// It returns false if the checkpoint has waited already. It also returns false in epoch mode, where
// output waits for the checkpoint.
func (c *checkpointer) postponeOnce() bool {
	if c.cadence.late || c.cadence.talking != 0 {
		return false
	}
	c.cadence.late = true
	c.out.emit(FindMoment{})
	c.clock.set(timerIdle, min(c.cfg.IdleInterval/latePart, longestLate))
	return true
}
