package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"colod/coordinator/pair"
)

// stopHandover is how long a colod hands over that is stopped together with its
// host. Usually colod-handover.service has done it before, and had more time.
const stopHandover = 20 * time.Second

// HandOver prepares for the end of this host, within the time given: guests that
// speak here are given to other nodes, or shut down. From then on the node takes
// no guest.
func (n *Node) HandOver(ctx context.Context, within time.Duration) error {
	n.log.Warn().Dur("within_ms", within).Msg("this host is being shut down: VMs are handed over to other hosts, or shut down if none can take them")
	now := time.Now()
	n.hostEnds.Store(&now)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	ds := n.roster.AwaitDrivers() // a reload ends with the pair that it has begun
	errs := make([]error, len(ds))
	var wg sync.WaitGroup
	for i, d := range ds {
		wg.Go(func() {
			if err := d.Ask(ctx, pair.Ask{Op: pair.OpHandover, Grace: d.Config().VM.Grace.D(), Within: within}); err != nil {
				errs[i] = fmt.Errorf("VM %s: %w", d.Name(), err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// departs reports whether this host is about to end.
func (n *Node) departs() bool {
	since := n.hostEnds.Load()
	return since != nil && time.Since(*since) < pair.HostEndWait
}
