package storage

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/internal/test/must"
	"colod/qmp/qmptest"
)

// followCopy makes the host a secondary whose copy is complete. limits gets each limit of its
// writes per second, and fill sets the size of its overlay.
func followCopy(t *testing.T, n *trailHost) (limits chan float64, fill func(bytes int64)) {
	limits = make(chan float64, 100)
	qemu := n.launch(t, "[]", func(cmd qmptest.Command) {
		var args struct {
			Limit float64 `json:"iops_wr"`
		}
		if cmd.Name == "block_set_io_throttle" && json.Unmarshal(cmd.Args, &args) == nil {
			limits <- args.Limit
		}
	})
	var jobs sync.WaitGroup
	t.Cleanup(jobs.Wait)
	n.Go, n.QEMU = jobs.Go, func() *platform.Running { return qemu }
	n.VMConfig.Checkpoint.MaxPause = config.Duration(100 * time.Millisecond)
	n.writeOut = func(context.Context, *Session) error { return nil }
	overlay := filepath.Join(n.layout.Dir, "disk0-active.qcow2")
	must.OK(t, os.WriteFile(overlay, nil, 0o600))
	return limits, func(bytes int64) { must.OK(t, os.Truncate(overlay, bytes)) }
}

func endCopy(t *testing.T, secondary *trailHost) {
	primary := newTrailHost(t)
	primary.connect(t, secondary)
	talk, err := primary.session.talk(t.Context())
	must.OK(t, err)
	defer talk.close()
	must.OK(t, talk.listen())
	_, err = talk.begin(func(string) (bool, error) { return false, nil })
	must.OK(t, err)
	must.OK(t, talk.equal())
}

func TestSecondaryWaitsAtFullOverlays(t *testing.T) {
	n := newTrailHost(t)
	limits, fill := followCopy(t, n)
	endCopy(t, n)
	for _, bytes := range []int64{70 << 20, 60 << 20, 70 << 20, 0} {
		fill(bytes)
		select {
		case limit := <-limits:
			if isHeld := limit == 1; isHeld != (bytes > 67<<20) {
				t.Fatalf("with %d MiB in the overlay, the VM may write %v times per second", bytes>>20, limit)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("nothing happens with %d MiB in the overlay", bytes>>20)
		}
	}
}

// The takeover ends any hold, so none may come behind it.
func TestNoHoldAfterTheCut(t *testing.T) {
	n := newTrailHost(t)
	limits, fill := followCopy(t, n)
	give, done := n.Turns, make(chan struct{})
	n.Turns = func(within time.Duration, job func(platform.Turn)) error {
		defer close(done)
		n.session.Cut()
		return give(within, job)
	}
	endCopy(t, n)
	fill(70 << 20)
	if <-done; len(limits) > 0 {
		t.Error("the writes of a VM that has taken over are held")
	}
}

// Nothing would end the hold while colod does not run.
func TestNoHoldOutlivesColod(t *testing.T) {
	n := newTrailHost(t)
	limits, _ := followCopy(t, n)
	if n.Close(platform.Turn{QEMU: n.QEMU()}); len(limits) != 1 || <-limits == 1 {
		t.Error("the VM's writes stay held")
	}
}
