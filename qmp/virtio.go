package qmp

import (
	"context"
	"fmt"
	"strings"
)

// BrokenDevices names the virtio devices that QEMU serves no longer, because it has found their
// queues to be wrong. A secondary keeps that state through all later checkpoints: it is part of a
// checkpoint only where it is set.
func (v *QEMU) BrokenDevices(ctx context.Context) ([]string, error) {
	var all []struct{ Path, Name string }
	if err := v.mon.Run(ctx, "x-query-virtio", nil, &all); err != nil {
		return nil, fmt.Errorf("list the virtio devices: %w", err)
	}
	var broken []string
	for _, d := range all {
		var st struct{ Broken bool }
		if err := v.mon.Run(ctx, "x-query-virtio-status", map[string]string{"path": d.Path}, &st); err != nil {
			return nil, fmt.Errorf("ask for the state of %s: %w", d.Name, err)
		}
		if st.Broken {
			broken = append(broken, deviceName(d.Path, d.Name))
		}
	}
	return broken, nil
}

// deviceName is the name that the device has by its arguments, with its kind: nic0 (virtio-net).
func deviceName(path, kind string) string {
	if id, ok := strings.CutPrefix(path, "/machine/peripheral/"); ok {
		id, _, _ = strings.Cut(id, "/")
		return id + " (" + kind + ")"
	}
	return kind
}
