package driver

import (
	"context"

	"colod/coordinator/pair"
)

// renewHold tells the pair machine whether the VM's start must be held back, and why. It runs on
// the witness's worker.
func (d *Driver) renewHold(ctx context.Context) {
	// An empty Why lets the VM start. On says that the VM only waits for its turn in the start
	// order.
	hold := pair.Ask{Op: pair.OpHoldStart, Why: d.network.ExplainUnknownSettings(ctx, d.Config(), d.QEMU() != nil)}
	if hold.Why == "" && d.QEMU() == nil {
		hold.Why, hold.On = d.network.ExplainStartOrder(d.Config()), true
	}
	d.post(hold)
}
