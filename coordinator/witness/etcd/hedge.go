package etcd

import (
	"context"
	"errors"
	"time"
)

// This file sends a request to the members of the cluster. It hedges: if one member is slow, the
// same request also goes to the next, and the first answer counts.

// hedgeMax is the longest time between two attempts of one operation. It bounds how long a cluster
// that has just regained its majority, such as after an election, waits to be asked.
// With etcd's defaults an election takes about a second, and a takeover's output waits that long.
const hedgeMax = 250 * time.Millisecond

// outcome of one attempt at one endpoint.
type outcome[T any] struct {
	e    *endpoint
	v    T
	left bool // the request may have reached the endpoint
	err  error
}

// ask sends one request, question, to the endpoints until one answers or ctx ends. It begins with
// the endpoint that answered last. After each silence or failure it also asks the next endpoint,
// without canceling the earlier attempts. So the request must be safe to carry out several times.
// An error that all endpoints would return ends the operation (see final).
//
// The error is an *Error. left reports whether a request that has no good answer may have been, or
// may still be, carried out.
func ask[T any](ctx context.Context, a *Witness, question func(context.Context, *endpoint) (T, error)) (v T, left bool, err error) {
	if !a.begin() {
		return v, false, errClosed
	}
	defer a.work.Done()
	ctx, cancel := a.bounded(ctx)
	results := make(chan outcome[T])
	running, began := 0, time.Now()
	failures := make([]error, len(a.endpoints))
	noteOutcome := func(o outcome[T]) {
		running--
		left = left || (o.left && !harmless(o.err))
		// A timeout, such as that of an attempt that ends with the operation, says less than the
		// endpoint's earlier error.
		if o.err != nil && (failures[o.e.index] == nil || !silent(o.err)) {
			failures[o.e.index] = o.err
		}
	}
	defer func() { // whatever the outcome, no attempt is left behind
		cancel()
		for running > 0 {
			o := <-results
			if noteOutcome(o); o.err == nil && err != nil {
				v, err = o.v, nil // an answer arrived just as the operation ended
			}
		}
		if err != nil {
			// Config.Doubt learns of a timeout only if etcd had at least half the usual time. A
			// request that had only the rest of its caller's time proves nothing.
			isSilent := errors.Is(err, context.DeadlineExceeded) && time.Since(began) >= a.cfg.Timeout/2
			if err = a.failure(failures, err); isSilent && a.cfg.Doubt != nil {
				a.cfg.Doubt(a.notReady(err))
			}
		}
	}()

	next := int(a.preferred.Load())
	attempt := func() {
		e := a.endpoints[next%len(a.endpoints)]
		next++
		running++
		go func() {
			actx, acancel := context.WithTimeout(ctx, a.cfg.Attempt)
			defer acancel()
			actx, departed := withDeparture(actx)
			e.wake()
			o := outcome[T]{e: e}
			o.v, o.err = question(actx, e)
			o.left = departed.Load()
			results <- o
		}()
	}
	attempt()
	pause, failedInRound := a.cfg.Hedge, 0 // a round lasts until the timer fires
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		select {
		case o := <-results:
			noteOutcome(o)
			if o.err == nil {
				a.preferred.Store(uint32(o.e.index))
				return o.v, left, nil
			}
			if final(o.err) {
				return v, left, o.err
			}
			// After a failure the next endpoint is asked at once. When as many attempts have failed
			// as there are endpoints, only the timer begins the next one, so that the loop does not
			// spin.
			if failedInRound++; failedInRound < len(a.endpoints) {
				attempt()
			}
		case <-timer.C:
			failedInRound = 0
			attempt()
			pause = min(2*pause, max(hedgeMax, a.cfg.Hedge))
			timer.Reset(pause)
		case <-ctx.Done():
			return v, left, context.Cause(ctx)
		}
	}
}
