package site

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
)

// This file lets a VM's settings change while its driver runs. A LiveEntry holds the VM's present
// entry, which is its configuration with the site's settings, and the driver's parts find it in
// their contexts.

// LiveEntry is the present entry of a VM. It is safe for use by many goroutines, and empty until
// Store.
type LiveEntry struct{ now atomic.Pointer[version] }

// version is one stored entry. replaced is closed when the next entry is stored.
type version struct {
	vmConfig *config.Pair
	replaced chan struct{}
}

// Store makes p the present entry. Nobody may change p afterwards.
func (e *LiveEntry) Store(p *config.Pair) {
	if old := e.now.Swap(&version{p, make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}

// Load returns the present entry, or first if nothing was stored yet.
func (e *LiveEntry) Load(first *config.Pair) *config.Pair {
	if v := e.now.Load(); v != nil {
		return v.vmConfig
	}
	return first
}

// Rerun runs job, and runs it again after each Store, until ctx ends. The context of a run ends
// when the entry is replaced.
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

// Attach returns a context in which ReadLive finds the entry.
func (e *LiveEntry) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, e)
}

// ReadLive returns the present entry of the LiveEntry that is attached to ctx, or first if there is
// none.
func ReadLive(ctx context.Context, first *config.Pair) *config.Pair {
	if ctx != nil {
		if e, ok := ctx.Value(contextKey{}).(*LiveEntry); ok {
			return e.Load(first)
		}
	}
	return first
}

// ExplainNewSecondary says why a running driver cannot go from the entry old to next, so that the
// VM needs a new driver and a new secondary. It returns "" if the driver can follow the change.
func ExplainNewSecondary(old, next *config.Pair) string {
	was, now := old.ListValues(), next.ListValues()
	if len(was) != len(now) {
		return "the VM's disks or network cards have changed"
	}
	for _, key := range slices.Sorted(maps.Keys(now)) {
		switch effect := policy.FindEffect(key); {
		case was[key] == now[key], effect.When == policy.AtOnce, effect.When == policy.NextCopy:
			// The key is unchanged, or the driver takes it: at once, or with the VM's next copy.
		case effect.When == policy.NewSecondary:
			return key + " has changed, and " + effect.Why
		default: // only a host's own file changes such a key of a running VM
			return key + " has changed in this host's file, and the secondary's QEMU gets it when it starts"
		}
	}
	return ""
}
