package clock

import "time"

// This file chooses the moment of a correction, which sets the clock inside the VM forward by its
// lag: the time that pauses have cost (clock.go). A difference is one between the output of the two
// copies. A prompt agent is a guest agent that reads and sets the clock at the same moment.
//
// Only the primary gets a correction. The two copies then have different clocks, so the next output
// that contains a time would cost a checkpoint. While differences cause checkpoints anyway, a
// correction is therefore made right before one of them. Only a prompt agent is fast enough.

const (
	// differencesEnd is how long after the last difference a correction waits for the next one.
	differencesEnd = time.Second
	// urgent is the lag that the next usual pause must not reach, so that a longer one still leaves
	// the clock within the bound.
	urgent = Bound / 2
)

// AnnounceCheckpoint notes that a difference in the output needs a checkpoint. It begins a
// correction if one is due, for which that checkpoint should wait; see [Guest.IsCorrecting].
func (c *Guest) AnnounceCheckpoint() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Since(start)
	c.waitsUntil = now + differencesEnd
	if !c.isPaused && c.keeper.prompt && c.keeper.Due(now) {
		c.isAnnounced = true
		c.wakeLocked()
	}
}

// IsCorrecting reports whether the correction of [Guest.AnnounceCheckpoint] has not ended yet.
func (c *Guest) IsCorrecting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isAnnounced
}

func (c *Guest) endCorrection() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isAnnounced = false
}

// waitsLocked reports whether a correction is to wait for the next difference.
func (c *Guest) waitsLocked(now time.Duration) bool {
	lag, known := c.keeper.Lag()
	return c.keeper.prompt && !c.isAnnounced && now < c.waitsUntil && known && lag+c.keeper.usual < urgent
}
