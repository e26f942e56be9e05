package driver

import (
	"context"
	"fmt"
	"time"

	"colod/internal/checkpoint/runahead"
	"colod/internal/fallback"
	"colod/qmp"
	"colod/qmp/relay"
)

// openLead lets the session's primary run ahead of its checkpoints. memory is the VM's, in bytes.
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

// findLead returns nil if there is no session, or its primary does not run ahead.
func (p *protection) findLead() *runahead.Lead {
	if p == nil {
		return nil
	}
	return p.Lead.Load()
}

// admitTrigger reports whether QEMU is to be asked for checkpoint n. QEMU ignores a repeated trigger only
// until it has the secondary's receipt. After that it takes a second checkpoint, of which the data paths
// know nothing. So no trigger is repeated if the receipt may come at once.
func (p *protection) admitTrigger(n uint64) bool {
	if p.triggered != n {
		p.triggered = n
		return true
	}
	p.findLead().Allow(false)
	return !p.Checkpointing()
}

// loadPoll is the time between two looks at a secondary that loads. As a rule the first look is the
// last, because QEMU's monitor answers only after the load.
const loadPoll = time.Millisecond

// awaitLoad returns when the secondary of a session that was cut has loaded the checkpoint that it has
// received, if there is one. Clients may have its output already. QEMU confirms the receipt before it
// takes its main lock, and a takeover in between would commit the overlays of the replaced guest.
//
// If the load has failed, the VM's memory no longer fits its devices or its overlays, so it is lost.
// The images have all that the primary has written.
func (p *protection) awaitLoad(ctx context.Context, h *vmHandle) error {
	if r := p.Relay(); r == nil || r.Stats().Phase != relay.Loading {
		return nil
	}
	for !p.hasLoaded { // once it has, the takeover itself may have stopped the VM
		hasLeft := h.hasLeftCOLO.Load() // before the question, so that the answer is final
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
