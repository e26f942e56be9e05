package diskflow

import (
	"context"
	"errors"
	"slices"
	"testing"
)

// limitRecorder is a monitor that records each limit. It refuses a command whose context has ended.
type limitRecorder struct{ limits []int }

func (r *limitRecorder) Run(ctx context.Context, _ string, args, _ any) error {
	if ctx.Err() == nil {
		r.limits = append(r.limits, args.(map[string]any)["value"].(map[string]int)["iops-write"])
	}
	return ctx.Err()
}

func TestCancelledHoldEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var qemu limitRecorder
	err := Settle(ctx, &qemu, func() bool { cancel(); return true }, context.Context.Err)
	if want := []int{heldPerSecond, 0}; !errors.Is(err, context.Canceled) || !slices.Equal(qemu.limits, want) {
		t.Errorf("limits %v, want %v; %v", qemu.limits, want, err)
	}
}
