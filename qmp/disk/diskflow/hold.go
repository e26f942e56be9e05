package diskflow

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// When QEMU stops a VM, it completes every request that the VM has queued. Linux queues hundreds of
// MiB, which take seconds on the network. Slowing the requests does not help, because the VM then
// queues the next. So colod holds back their completions: the writes reach both images, and the VM
// runs but queues no more. The completions wait in a throttle behind the images, which QEMU opens
// when it stops the VM.

// HoldGroup is QEMU's throttle group that holds the completions of a primary's writes.
const HoldGroup = "colod-hold"

const (
	// heldPerSecond completions pass while they are held. So a VM whose colod dies then is slow,
	// not stuck.
	heldPerSecond = 20
	// mostHold bounds a hold. Checkpoints wait for its end.
	mostHold = 3 * time.Second
	// The queue is empty when no request is under way at two looks that are this far apart.
	idlePoll = time.Millisecond
)

// QMP is the monitor of a QEMU.
type QMP interface {
	Run(ctx context.Context, command string, args, result any) error
}

// AddHold makes the throttle group, or ends the hold of an existing one.
func AddHold(ctx context.Context, q QMP) error {
	if ReleaseCompletions(ctx, q) == nil {
		return nil
	}
	return q.Run(ctx, "object-add", map[string]any{"qom-type": "throttle-group", "id": HoldGroup}, nil)
}

// ReleaseCompletions ends a hold. It fails if there is no group.
func ReleaseCompletions(ctx context.Context, q QMP) error { return limitCompletions(ctx, q, 0) }

func limitCompletions(ctx context.Context, q QMP, perSecond int) error {
	return q.Run(ctx, "qom-set", map[string]any{"path": "/objects/" + HoldGroup, "property": "limits", "value": map[string]int{"iops-write": perSecond}}, nil)
}

// Settle lets the queued writes reach the images, and calls writeOut, while the VM runs but queues
// no more. So whatever stops the VM right afterwards has next to nothing to wait for. isBusy
// reports whether a request to the other host is under way.
func Settle(ctx context.Context, q QMP, isBusy func() bool, writeOut func(context.Context) error) (err error) {
	defer func() { // also after an error: QEMU may have got the command
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), mostHold)
		defer cancel()
		if failed := ReleaseCompletions(ctx, q); failed != nil {
			err = errors.Join(err, fmt.Errorf("release the VM's writes: %w", failed))
		}
	}()
	if err := limitCompletions(ctx, q, heldPerSecond); err != nil {
		return fmt.Errorf("hold the VM's writes: %w", err)
	}
	bounded, cancel := context.WithTimeout(ctx, mostHold)
	defer cancel()
	for idle := 0; idle < 2 && bounded.Err() == nil; time.Sleep(idlePoll) {
		if idle++; isBusy() {
			idle = 0
		}
	}
	return writeOut(bounded)
}
