package disk

import (
	"context"
	"fmt"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/util/bounded"
	"colod/qmp/disk/diskflow"
)

// countCompleted returns how many writes the first disk has completed.
func (h *host) countCompleted() int {
	h.t.Helper()
	var devices []struct {
		Stats struct {
			Writes int `json:"wr_operations"`
		}
	}
	must.OK(h.t, h.qemu.Monitor().Run(testContext(h.t, time.Minute), "query-blockstats", nil, &devices))
	return devices[0].Stats.Writes
}

// TestRealSettle: during a hold, queued writes reach the other host, but the VM does not learn of
// their end. A checkpoint then has nothing to send, and completes them.
func TestRealSettle(t *testing.T) {
	const writes, length = 400, 128 << 10
	a, b, x := sizedPair(t, testSize)
	x.logActivity()
	ctx, q := testContext(t, 2*time.Minute), a.qemu.Monitor()
	sent, completed, began := x.streamP.Stats().Out, a.countCompleted(), time.Now()
	must.OK(t, diskflow.Settle(ctx, q, func() bool { return x.streamP.Unanswered() != 0 }, func(context.Context) error {
		for n := range writes {
			line := fmt.Sprintf(`qemu-io -d %s/virtio-backend "aio_write -q -P 7 %d %d"`, devicePath(0), n*length, length)
			must.OK(t, q.Run(ctx, "human-monitor-command", obj{"command-line": line}, nil))
		}
		for x.streamP.Stats().Out < sent+writes*length || x.streamP.Unanswered() != 0 {
			must.OK(t, bounded.Sleep(ctx, time.Millisecond))
		}
		// The hold lets 20 pass in each second.
		if n := a.countCompleted() - completed; n > 5+int(20*time.Since(began).Seconds()) {
			t.Errorf("%d writes are complete after %v", n, time.Since(began))
		}
		return nil
	}))
	sent = x.streamP.Stats().Out
	x.checkpoint()
	if n, more := a.countCompleted()-completed, x.streamP.Stats().Out-sent; n != writes || more >= length { // flushes have no data
		t.Errorf("the checkpoint has sent %d bytes, and %d of %d writes are complete", more, n, writes)
	}
	b.reads(0, 7, "0", fmt.Sprint(writes*length))
}
