package disk

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/util/bounded"
	"colod/qmp/nbd"
)

// awaitOpen returns when the trap of the first disk is open at an offset. The opener refuses to
// read there.
func (x *protection) awaitOpen(off int64) {
	x.t.Helper()
	ctx := testContext(x.t, time.Minute)
	c, err := nbd.Dial(ctx, *x.p.layout.server.Load(), nodeOpener(0))
	must.OK(x.t, err)
	defer c.Close()
	for {
		if _, err := c.Read(make([]byte, 512), off); err != nil {
			return
		}
		must.OK(x.t, bounded.Sleep(ctx, time.Millisecond))
	}
}

// TestRealOpenedTrap: writes to a logged region need no reply of colod. All others do, also those
// to a region that was open before a round or a snapshot replaced the trap.
func TestRealOpenedTrap(t *testing.T) {
	a, _, x := filledPair(t, Raw)
	ctx, q := testContext(t, time.Minute), a.qemu.Monitor()
	log := x.logActivity()
	open := func(mib int64) {
		a.write(0, 2, fmt.Sprint(mib, "M"), "4k")
		x.awaitOpen(mib<<20 + 512<<10)
	}
	open(10)
	must.OK(t, log.BeginRound(ctx, q, 2))
	x.flush()
	must.OK(t, log.EndRound(ctx, Directly(q), 2))
	open(20)
	a.snapshot(0)
	open(30)
	a.dropSnapshot()
	open(40)
	x.checkpoint()
	log.Close()
	a.write(0, 3, "41472k", "512k")
	for _, at := range []string{"10752k", "20992k", "31232k", "41M", "40956k"} {
		if out := a.io(0, "write -P 3 "+at+" 4k"); !strings.Contains(out, "failed") {
			t.Errorf("a write at %s without the log: %s", at, out)
		}
	}
	x.goOn()
	if got, want := fmt.Sprint(a.graph()), "[colod-base0 colod-disk0]"; got != want {
		t.Errorf("the nodes are %s, want %s", got, want)
	}
	if left, err := exports(ctx, q); err != nil || len(left) > 0 {
		t.Errorf("exports are left: %v, %v", left, err)
	}
}
