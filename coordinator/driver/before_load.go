package driver

import (
	"context"

	"colod/coordinator/internal/qemucheck"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
)

// beforeLoad returns what the secondary's VM needs in each checkpoint; nil for nothing. It is called
// on the goroutine of the state connection.
func (d *Driver) beforeLoad(ctx context.Context) (func(context.Context) error, error) {
	h := d.vm.Load()
	if h == nil {
		return nil, nil
	}
	var prepare func(context.Context) error
	if vm, ok := h.VM.(platform.LoadPreparer); ok {
		var err error
		if prepare, err = vm.BeforeLoad(ctx); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context) error {
		if err := h.resetter.BeforeLoad(ctx, h); err != nil || prepare == nil {
			return err
		}
		return prepare(ctx)
	}, nil
}

// watchDevices repairs a secondary whose QEMU has given up a device, or has it replaced.
func (d *Driver) watchDevices(ctx context.Context, h *vmHandle) {
	w := qemucheck.DeviceWatch{
		VM: h, Resetter: &h.resetter,
		Copied: func() bool { return !d.speaking.Load() && h.ran.Load() != 0 },
		Repairing: func(reason string) {
			d.log.Info().Msg(reason + "; the next checkpoint repairs it")
			ask, cancel := context.WithTimeout(ctx, platform.AskTimeout)
			defer cancel()
			_ = d.Ask(ask, pair.Ask{Op: pair.OpCheckpoint}) // without a checkpoint the secondary is replaced
		},
		Broken: func(reason string) { d.post(pair.VMHung{VM: h.id, Reason: reason}) },
	}
	w.Run(ctx)
}
