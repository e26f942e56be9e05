package settings

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"colod/coordinator/config"
	"colod/internal/site/policy"
)

// This file holds the entry of a VM whose settings change while its driver runs. The driver's
// parts find it in their contexts.

// OfferLive is announced by a host that keeps the protection through such changes.
const OfferLive = "live-settings"

// LiveEntry is the present entry of a VM. It is safe for use by many goroutines, and empty until Store.
type LiveEntry struct{ now atomic.Pointer[version] }

type version struct {
	pair     *config.Pair
	replaced chan struct{}
}

// Store makes p the present entry. Nobody may change p afterwards.
func (e *LiveEntry) Store(p *config.Pair) {
	if old := e.now.Swap(&version{p, make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}

// Load returns the present entry, or first if there is none.
func (e *LiveEntry) Load(first *config.Pair) *config.Pair {
	if v := e.now.Load(); v != nil {
		return v.pair
	}
	return first
}

// Rerun runs job, and again after each Store, until ctx ends. The context of a run ends with its entry.
func (e *LiveEntry) Rerun(ctx context.Context, job func(context.Context)) {
	for ctx.Err() == nil {
		var replaced chan struct{}
		if v := e.now.Load(); v != nil {
			replaced = v.replaced
		}
		run, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			select {
			case <-replaced:
			case <-ctx.Done():
			}
		}()
		job(run)
		<-run.Done()
	}
}

type contextKey struct{}

// Attach returns a context in which Read finds the entry.
func (e *LiveEntry) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, e)
}

// ReadLive returns the present entry of a context, or first if it has none.
func ReadLive(ctx context.Context, first *config.Pair) *config.Pair {
	if ctx != nil {
		if e, ok := ctx.Value(contextKey{}).(*LiveEntry); ok {
			return e.Load(first)
		}
	}
	return first
}

// ExplainNewSecondary says why a running driver cannot go from one entry to another, or returns ""
// if it can.
func ExplainNewSecondary(old, next *config.Pair) string {
	was, now := old.ListValues(), next.ListValues()
	if len(was) != len(now) {
		return "the VM's disks or network cards have changed"
	}
	for _, key := range slices.Sorted(maps.Keys(now)) {
		switch effect := policy.FindEffect(key); {
		case was[key] == now[key], effect.When == policy.AtOnce, effect.When == policy.NextCopy:
		case effect.When == policy.NewSecondary:
			return key + " has changed, and " + effect.Why
		default: // only a host's own file changes such a key of a running VM
			return key + " has changed in this host's file, and the secondary's QEMU gets it when it starts"
		}
	}
	return ""
}
