package proxy

import (
	"context"

	"colod/compare"
)

// FrontGone is the former name of [AdjustedGone].
//
// Deprecated: Use [AdjustedGone].
type FrontGone = AdjustedGone

// Unheard is never reported.
//
// Deprecated: A secondary must not be paused between checkpoints, because QEMU can hang then.
type Unheard struct{}

func (Unheard) event() {}

// Listen attaches an observer to the comparison.
//
// Deprecated: Use [Proxy.Observe].
func (p *Proxy) Listen(ctx context.Context, start func(cfg compare.Config, state []byte, mono, real int64) compare.Observer) error {
	return p.Observe(ctx, start)
}

// Unlisten detaches the observer and reports whether it has seen everything.
//
// Deprecated: Use [Proxy.Unobserve].
func (p *Proxy) Unlisten(ctx context.Context, tap compare.Observer) (whole bool, err error) {
	return p.Unobserve(ctx, tap)
}

// RestoreFront loads the rewritten connections that an earlier process saved.
//
// Deprecated: Use [Proxy.RestoreAdjusted].
func (p *Proxy) RestoreFront(ctx context.Context, saved []byte) error {
	return p.RestoreAdjusted(ctx, saved)
}
