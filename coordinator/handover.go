package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"colod/coordinator/pair"
)

// stopHandover limits the handover of a daemon that is stopped because its host shuts down. Usually
// colod-handover.service has done the handover before, with more time.
const stopHandover = 20 * time.Second

// HandOver prepares for the shutdown of this host, within the given time. VMs whose primary is on
// this host are moved to other hosts, or shut down. From then on this host accepts no VM.
func (d *Daemon) HandOver(ctx context.Context, within time.Duration) error {
	d.log.Warn().Dur("within_ms", within).Msg("this host is being shut down: VMs are handed over to other hosts, or shut down if none can take them")
	now := time.Now()
	d.hostEnds.Store(&now)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	// A running reload stops after the VM that it is working on.
	ds := d.roster.AwaitDrivers()
	errs := make([]error, len(ds))
	var wg sync.WaitGroup
	for i, drv := range ds {
		wg.Go(func() {
			if err := drv.Ask(ctx, pair.Ask{Op: pair.OpHandover, Grace: drv.Config().VM.Grace.D(), Within: within}); err != nil {
				errs[i] = fmt.Errorf("VM %s: %w", drv.Name(), err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Departs reports whether this host is about to shut down.
func (d *Daemon) Departs() bool {
	since := d.hostEnds.Load()
	return since != nil && time.Since(*since) < pair.HostEndWait
}
