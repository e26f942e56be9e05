package pair

import "time"

// checkpointer schedules and starts the primary's checkpoints. checkpoint.go handles the events of
// a checkpoint under way, and cadence.go times the periodic ones. out collects the pair machine's
// actions, and clock has its timers.
type checkpointer struct {
	cfg   *Config
	out   *outbox
	clock *clock

	checkpoint
	n       uint64  // number of the last checkpoint
	pending reasons // for the next checkpoint
	cadence cadence
}

// reset forgets the checkpoint under way and the reasons for the next one.
func (c *checkpointer) reset() { c.checkpoint, c.pending = checkpoint{}, reasons{} }

// ckptPhase is how far a checkpoint is.
type ckptPhase uint8

const (
	ckptHolding   ckptPhase = iota + 1 // both data paths begin to hold
	ckptTriggered                      // QEMU was asked
	ckptStopped                        // the primary's QEMU is paused
	ckptCovering                       // QEMU runs again; the held output is being released
)

// checkpoint is the checkpoint under way, if phase is not 0.
type checkpoint struct {
	phase   ckptPhase
	limit   time.Duration // how long the checkpoint may take without progress
	reasons reasons
}

func (p ckptPhase) String() string {
	switch p {
	case ckptHolding:
		return "waiting for the other host to hold its output"
	case ckptTriggered:
		return "waiting for QEMU to pause"
	case ckptStopped:
		return "waiting for QEMU to resume"
	case ckptCovering:
		return "waiting for QEMU on the other host to resume"
	}
	return "none"
}

// armingRate is how many bytes of VM memory per second the slowest supported host copies.
const armingRate = 512 << 20

// begin starts a checkpoint, which fails if it is not done within limit.
func (c *checkpointer) begin(limit time.Duration, rs reasons) {
	c.n++
	c.checkpoint = checkpoint{phase: ckptHolding, limit: limit, reasons: rs}
	// This checkpoint replaces a periodic one that was due.
	c.cadence.talk, c.cadence.late = Talks{}, false
	c.out.emit(Hold{N: c.n, Reasons: rs.list})
	c.clock.set(timerPhase, limit)
}

// beginArming starts the first checkpoint after a copy, with a time limit that grows with the VM's
// memory. The secondary's QEMU may copy the VM's whole memory within its host during this
// checkpoint.
func (c *checkpointer) beginArming(memory int64) {
	c.begin(c.cfg.CheckpointTimeout+time.Duration(memory/armingRate)*time.Second, reasonsOf("arming"))
}

// trigger asks QEMU for the checkpoint.
func (c *checkpointer) trigger() {
	c.out.emit(Trigger{N: c.n})
	c.clock.set(timerRetrigger, c.cfg.Retrigger)
}
