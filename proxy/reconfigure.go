package proxy

import (
	"cmp"
	"time"

	"colod/compare"
)

// Defaults of Options.HoldMin and Options.HoldMax.
const (
	defaultHoldMin = 5 * time.Millisecond
	defaultHoldMax = 200 * time.Millisecond
)

// Reconfigure replaces the bounds of the comparison timeout (HoldMin, HoldMax) and the Tolerances
// in the options. A comparison that is under way gets them at the end of the next checkpoint, when
// no frame waits for a decision by the old rules.
func (p *Proxy) Reconfigure(holdMin, holdMax time.Duration, tolerances []compare.Tolerance) {
	p.postCall(func() {
		p.opt.HoldMin, p.opt.Tolerances = cmp.Or(holdMin, defaultHoldMin), tolerances
		p.opt.HoldMax = max(cmp.Or(holdMax, defaultHoldMax), p.opt.HoldMin)
		if p.pri != nil {
			p.pri.outdated = true
		}
	})
}

// applyOptions gives the engine changed options, just before it ends a checkpoint.
func (r *primary) applyOptions(p *Proxy) {
	if !r.outdated {
		return
	}
	r.applyDecisions(p)       // pending results refer to the old tolerances by index
	r.engine.SetObserver(nil) // a recording has the old options in its header, so it ends here
	r.outdated, r.min, r.max = false, p.opt.HoldMin, p.opt.HoldMax
	r.budget = min(max(r.budget, r.min), r.max)
	compare.Reconfigure(&r.engine.Engine, compare.Config{Hold: r.budget, HoldMax: r.max, Tolerances: p.opt.Tolerances})
}
