package driver

import (
	"context"
	"fmt"
	"time"

	"colod/internal/fallback"
	"colod/qmp"
	"colod/qmp/relay"
	"colod/qmp/relay/runahead"
)

// This file lets the primary run ahead: it resumes before the secondary has received and loaded the
// checkpoint. A runahead.Lead tracks how far the secondary really is. The functions here make the
// disk writes, a repeated trigger and a takeover safe in that time. checkpoint_early.go lists the
// related files.
//
// A session (type protection) is the time in which one primary and one secondary belong together
// (sessions.go). Its relay carries the checkpoints between the two QEMUs. The trigger is the
// command that makes the primary's QEMU take a checkpoint.

// openLead lets the session's primary run ahead of its checkpoints. memory is the size of the VM's
// memory, in bytes.
func (p *protection) openLead(memory int64) {
	p.Lead.Store(&runahead.Lead{
		Buffer:        runahead.SizeBuffer(memory),
		OnSmallBuffer: func(err error) { fallback.NoCheckpointBuffer.Report(p.Ctx, err.Error()) },
		HoldDisks: func(loaded <-chan struct{}) {
			if stream := p.disks.Stream(); stream != nil {
				stream.HoldUntil(loaded)
			}
		},
	})
}

// findLead returns the session's Lead. It returns nil if there is no session, on the secondary's
// host, and before the memory is copied.
func (p *protection) findLead() *runahead.Lead {
	if p == nil {
		return nil
	}
	return p.Lead.Load()
}

// admitTrigger reports whether QEMU is to be asked for checkpoint n. QEMU ignores a repeated
// trigger only until it has the secondary's receipt. After that it takes a second checkpoint, of
// which the data paths know nothing. So the trigger is not repeated if the receipt may come at
// once.
func (p *protection) admitTrigger(n uint64) bool {
	if p.triggered != n {
		p.triggered = n
		return true
	}
	p.findLead().Allow(false)
	return !p.Checkpointing()
}

// loadPoll is the time between two queries of a secondary that is loading a checkpoint. Usually one
// query is enough, because QEMU's monitor answers only after the load.
const loadPoll = time.Millisecond

// awaitLoad is called before a takeover, when the session has been cut. It returns when the
// secondary has loaded the checkpoint that it has received, if there is one. Clients may already
// have the output that this checkpoint covers. QEMU confirms the receipt before it takes its main
// lock, and a takeover in between would commit the overlays of the state that is being replaced.
//
// If the load has failed, the secondary's memory no longer fits its devices or its overlays, so
// this copy is lost. The images have all that the primary has written.
func (p *protection) awaitLoad(ctx context.Context, h *qemuHandle) error {
	if r := p.Relay(); r == nil || r.Stats().Phase != relay.Loading {
		return nil
	}
	// After the load, QEMU is not asked again, because the takeover itself may have stopped it.
	for !p.hasLoaded {
		hasLeft := h.hasLeftCOLO.Load() // read before the query, so that QEMU's answer is final
		st, err := h.QueryStatus(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("wait until the last checkpoint is loaded: %w", err)
		case !isInCheckpoint(st):
			p.hasLoaded = true
		case hasLeft:
			return fmt.Errorf("%w: QEMU could not load the last checkpoint", qmp.ErrGuestEnded)
		case ctx.Err() != nil:
			return fmt.Errorf("wait until the last checkpoint is loaded: %w", ctx.Err())
		default:
			time.Sleep(loadPoll)
		}
	}
	return nil
}
