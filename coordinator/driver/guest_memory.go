package driver

import (
	"context"

	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/qmp"
)

// watchChanges asks for a checkpoint whenever the primary's guest has changed as much memory as one
// should carry. It returns at the session's end.
func (d *Driver) watchChanges(s *protection, ram *qmp.RAM) {
	ctx, cancel := d.untilEndOf(s)
	defer cancel()
	d.cadence.WatchMemory(ctx, ram, func(still func() bool) {
		d.loop.box.post(func() {
			if still() {
				d.step(pair.Tick{Now: d.loop.now()})
				d.step(pair.MemoryChanged{})
			}
		})
	})
}

// openCopyMemory lets the session's relay use the memory of a new secondary, and keeps its checkpoint
// cache quick to free. Without that, protection works but is slower.
func (d *Driver) openCopyMemory(ctx context.Context, vm platform.VM, s *protection) {
	ram, err := vm.RAM(ctx)
	if err != nil {
		d.log.Info().Err(err).Msg("the secondary's memory cannot be read, so checkpoints also carry pages that it has already")
		return
	}
	s.SetCopyMemory(ram)
	d.watchers.Go(func() {
		defer ram.Close()
		ctx, cancel := d.untilEndOf(s)
		defer cancel()
		if err := ram.CollapseCache(ctx, s.Checkpointing); err != nil && ctx.Err() == nil {
			d.log.Warn().Err(err).Msg("a takeover may take 0.1 s longer per GiB of the guest's memory, unless transparent huge pages are set to always")
		}
		<-ctx.Done()
	})
}

// untilEndOf returns a context that ends with the session or with the driver.
func (d *Driver) untilEndOf(s *protection) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(s.Ctx)
	stop := context.AfterFunc(d.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}
