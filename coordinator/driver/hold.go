package driver

import (
	"context"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/wiretext"
)

// startJudge is a Network that knows what speaks against a start of a VM.
type startJudge interface {
	ExplainUnknownSettings(ctx context.Context, p *config.Pair, hasVM bool) string
	ExplainStartOrder(p *config.Pair) string
}

// renewHold tells the machine whether the VM may be started. It runs on the arbiter's worker.
func renewHold(ctx context.Context, d *Driver) {
	judge, is := d.network.(startJudge)
	if !is {
		return
	}
	hold := pair.Ask{Op: wiretext.OpHoldStart, Why: judge.ExplainUnknownSettings(ctx, d.Config(), d.VM() != nil)}
	if hold.Why == "" && d.VM() == nil {
		hold.Why, hold.On = judge.ExplainStartOrder(d.Config()), true
	}
	d.post(hold)
}
