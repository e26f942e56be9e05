package trial

import (
	"cmp"
	"context"
	"net/netip"
	"sync"
	"time"

	"colod/coordinator/trial"
)

// This file measures how long new connections to the trial's VM wait during a takeover.

const dialEvery = 50 * time.Millisecond

// keepDialing begins a new connection every dialEvery, also while earlier ones still wait. stop
// waits for those that have begun, and returns their longest wait in ms and their first error.
func keepDialing(ctx context.Context, dial func(context.Context) (time.Duration, error)) (stop func() (float64, error)) {
	var (
		all     sync.WaitGroup
		mu      sync.Mutex
		longest time.Duration
		failure error
	)
	stopped := make(chan struct{})
	all.Go(func() {
		for {
			all.Go(func() {
				took, err := dial(ctx)
				mu.Lock()
				defer mu.Unlock()
				longest, failure = max(longest, took), cmp.Or(failure, err)
			})
			select {
			case <-stopped:
				return
			case <-time.After(dialEvery):
			}
		}
	})
	return func() (float64, error) {
		close(stopped)
		all.Wait()
		return float64(longest.Microseconds()) / 1000, failure
	}
}

// dialEcho returns how long a new connection to the VM waits for its first response.
func dialEcho(ctx context.Context, target string) (time.Duration, error) {
	address, err := netip.ParseAddr(target)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, moveLimit)
	defer cancel()
	return trial.Echo(ctx, address)
}
