package driver

import (
	"context"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/wiretext"
)

// startJudge is a Network that knows the reasons for which a VM must not start yet: this host may
// not know the VM's present settings, or other VMs have to start first.
type startJudge interface {
	ExplainUnknownSettings(ctx context.Context, p *config.Pair, hasQEMU bool) string
	ExplainStartOrder(p *config.Pair) string
}

// renewHold tells the pair machine whether the VM's start must be held back, and why. It runs on
// the witness's worker.
func renewHold(ctx context.Context, d *Driver) {
	judge, is := d.network.(startJudge)
	if !is {
		return
	}
	// An empty Why lets the VM start. On says that the VM only waits for its turn in the start
	// order.
	hold := pair.Ask{Op: wiretext.OpHoldStart, Why: judge.ExplainUnknownSettings(ctx, d.Config(), d.VM() != nil)}
	if hold.Why == "" && d.VM() == nil {
		hold.Why, hold.On = judge.ExplainStartOrder(d.Config()), true
	}
	d.post(hold)
}
