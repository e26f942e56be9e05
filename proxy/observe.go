package proxy

import (
	"context"
	"time"

	"colod/compare"
)

// This file configures a session's engine, and attaches an observer to it, such as a recording. A
// session is one period of protection (Session in proxy.go), and each session has a new
// compare.Engine.

// makeCompareConfig returns the configuration of a session's engine.
func (p *Proxy) makeCompareConfig(s Session, hold time.Duration) compare.Config {
	return compare.Config{Key: s.Key, Hold: hold, HoldMax: p.opt.HoldMax, Tolerances: p.opt.Tolerances, Context: p.opt.Context}
}

// Observe attaches an observer to the engine. start creates the observer from the engine's
// configuration, a snapshot of its state, and the current monotonic and wall clock times. Both
// start and the observer run on the proxy's thread and must not block.
func (p *Proxy) Observe(ctx context.Context, start func(cfg compare.Config, state []byte, mono, real int64) compare.Observer) error {
	return p.callAndWait(ctx, func(reply func(error)) {
		if p.role != rolePrimary {
			reply(newRoleError("record", p.role))
			return
		}
		p.pri.applyDecisions(p) // a snapshot needs an engine without pending results
		cfg := p.makeCompareConfig(p.pri.session, p.pri.hold)
		p.pri.engine.SetObserver(start(cfg, p.pri.engine.Snapshot(nil), p.nowMono, p.nowReal))
		reply(nil)
	})
}

// Unobserve detaches obs. It reports whether obs has seen everything up to now, which is so if the
// engine was not replaced.
func (p *Proxy) Unobserve(ctx context.Context, obs compare.Observer) (whole bool, err error) {
	err = p.callAndWait(ctx, func(reply func(error)) {
		if p.pri != nil {
			if was := p.pri.engine.SetObserver(nil); was == obs {
				whole = true
			} else {
				p.pri.engine.SetObserver(was)
			}
		}
		reply(nil)
	})
	return whole, err
}
