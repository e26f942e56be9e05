package driver

import (
	"context"

	"colod/coordinator/pair"
)

// This file holds back the start of a VM, which has nothing to do with holding output. A start
// waits while this host may not have the VM's present settings, and while other VMs come first in
// the start order. readRecord (witness.go) renews that hold after each read of the ownership
// record.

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
