package driver

import (
	"context"

	"colod/coordinator/driver/qemucheck"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
)

// This file keeps the devices of a secondary usable. It prepares them for the load of each
// checkpoint, and reacts when QEMU has flagged a virtio device as broken. A reset before the next
// load repairs such a device (qemucheck/devices.go).
//
// The state connection carries the checkpoints from the primary's host. d.speaking says that this
// host has the primary.

// beforeLoad returns the function that prepares the secondary's QEMU for the load of each
// checkpoint, or nil if there is no QEMU. It is called on the goroutine of the state connection.
func (d *Driver) beforeLoad(ctx context.Context) (func(context.Context) error, error) {
	h := d.qemu.Load()
	if h == nil {
		return nil, nil
	}
	prepare, err := h.BeforeLoad(ctx)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		if err := h.resetter.BeforeLoad(ctx, h); err != nil || prepare == nil {
			return err
		}
		return prepare(ctx)
	}, nil
}

// watchDevices watches for a secondary whose QEMU has given up a device. It asks for a checkpoint
// that repairs the device, or has the pair machine replace the secondary.
func (d *Driver) watchDevices(ctx context.Context, h *qemuHandle) {
	w := qemucheck.DeviceWatch{
		QEMU: h, Resetter: &h.resetter,
		// The first copy is complete when this QEMU is not the primary and has resumed once.
		Copied: func() bool { return !d.speaking.Load() && h.ran.Load() != 0 },
		Repairing: func(reason string) {
			d.log.Info().Msg(reason + "; the next checkpoint repairs it")
			ask, cancel := context.WithTimeout(ctx, platform.AskTimeout)
			defer cancel()
			// If the checkpoint fails, the secondary is replaced.
			_ = d.Ask(ask, pair.Ask{Op: pair.OpCheckpoint})
		},
		Broken: func(reason string) { d.post(pair.QEMUHung{QEMU: h.id, Reason: reason}) },
	}
	w.Run(ctx)
}
