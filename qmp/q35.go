package qmp

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// The firmware of machine q35 gives the chipset's registers (RCRB) a place in memory, at each boot.
// QEMU maps them there each time it loads the state of such a VM, and aborts if they are mapped
// already (ich9_lpc_post_load). QEMU 11.1 resets the secondary before each load, which unmaps them.
const rcrbPath = "/machine/acpi-device/lpc-rcrb-mmio[0]"

// unmapTimeout bounds the port accesses of [QEMU.BeforeLoad], for which a takeover waits.
const unmapTimeout = 2 * time.Second

// abortsAtLoad reports whether this QEMU cannot load a checkpoint while its RCRB is mapped.
func (v *QEMU) abortsAtLoad(ctx context.Context) (bool, error) {
	if !v.Version().Less(11, 1, 0) {
		return false, nil
	}
	kind, err := v.MachineType(ctx)
	return strings.Contains(kind, "q35"), err
}

// BeforeLoad returns what a secondary has to do in each checkpoint, after it has stopped and before
// the state arrives; nil for nothing. With it a VM with machine q35 stays protected when it
// reboots.
func (v *QEMU) BeforeLoad(ctx context.Context) (func(context.Context) error, error) {
	if aborts, err := v.abortsAtLoad(ctx); err != nil || !aborts {
		return nil, err
	}
	return func(ctx context.Context) error {
		var mappedIn string
		err := v.mon.Run(ctx, "qom-get", map[string]string{"path": rcrbPath, "property": "container"}, &mappedIn)
		if err == nil && mappedIn != "" {
			// This is not cancelled, because this copy may take over, and needs its I/O port as it
			// has left it.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unmapTimeout)
			defer cancel()
			err = v.unmapRCRB(ctx)
		}
		if err != nil {
			return fmt.Errorf("prepare machine q35 for a checkpoint: %w", err)
		}
		return nil
	}, nil
}

// MakeCopyable prepares a VM with machine q35 for [QEMU.StartColo]. Other VMs can be copied as they
// are.
//
// The VM loses the place of its RCRB, until it is reset. That saves the secondary the work of
// [QEMU.BeforeLoad]. Operating systems use the RCRB when they start, for the chipset's own watchdog
// and for interrupts, and both keep their settings.
//
// The VM is paused meanwhile, because it may be using the same two I/O ports; pausing is called
// right before.
func (v *QEMU) MakeCopyable(ctx context.Context, pausing func()) error {
	if aborts, err := v.abortsAtLoad(ctx); err != nil || !aborts {
		return err
	}
	if st, err := v.QueryStatus(ctx); err != nil || !st.Running {
		return err
	}
	if err := v.notePause(true); err != nil {
		return err
	}
	pausing()
	err := v.Stop(ctx)
	if err == nil {
		err = v.unmapRCRB(ctx)
	}
	if goes := v.goOn(context.WithoutCancel(ctx)); goes != nil { // the next colod tries it again
		err = errors.Join(err, goes)
	} else {
		err = errors.Join(err, v.notePause(false))
	}
	if err != nil {
		return fmt.Errorf("prepare machine q35 for a copy: %w", err)
	}
	return nil
}

// unmapRCRB clears RCBA, the register 0xf0 of the PCI device 1f.0.
func (v *QEMU) unmapRCRB(ctx context.Context) error {
	port := func(command string) (value string, err error) {
		err = v.mon.Run(ctx, "human-monitor-command", map[string]string{"command-line": command}, &value)
		_, value, _ = strings.Cut(strings.TrimSpace(value), "= ")
		return value, err
	}
	selected, err := port("i /xw 0xcf8") // the PCI register that the VM has selected
	if err != nil {
		return err
	}
	for _, command := range []string{"o /w 0xcf8 0x8000f8f0", "o /w 0xcfc 0", "o /w 0xcf8 " + selected} {
		if _, err := port(command); err != nil {
			return err
		}
	}
	return nil
}
