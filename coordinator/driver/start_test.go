package driver

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// A request to start the VM that launches nothing does not let colod launch QEMU later.
func TestStartThatLaunchesNothingChangesNothing(t *testing.T) {
	a := newTestPair(t).start("a")
	a.awaitState("solo", "speaker")
	for _, op := range []pair.Op{pair.OpStart, pair.OpForce} {
		err := a.Ask(t.Context(), pair.Ask{Op: op})
		if a.Custody.Launches() {
			t.Errorf("%s of a running guest was answered with %v, and colod may launch the VM from now on", op, err)
		}
	}
}

// The same holds for a start that is refused later, as the record names another host by then.
func TestStartThatLosesTheRecordChangesNothing(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := a.Ask(ctx, pair.Ask{Op: pair.OpStop}); err != nil {
		t.Fatal(err)
	}
	rec, err := p.witness.Get(ctx, "g")
	if err != nil {
		t.Fatal(err)
	}
	next := witness.Record{VM: "g", Generation: rec.Generation + 1, Primary: "b"}
	if _, err := p.witness.Swap(ctx, rec, next); err != nil {
		t.Fatal(err)
	}
	err = a.Ask(ctx, pair.Ask{Op: pair.OpStart})
	if err == nil || ctx.Err() != nil || a.Custody.Launches() {
		t.Errorf("the start was answered with %v; colod may launch the VM: %v", err, a.Custody.Launches())
	}
}

// A secondary's QEMU can die just before the VM is shut down. The driver must not keep that QEMU,
// because it would then not check the images before the next start.
func TestDeadSecondaryIsForgotten(t *testing.T) {
	a, b := newTestPair(t).protected()
	must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpMaintenance, On: true})) // no new secondary
	b.pair.Hosts.QEMU(b.dir).Die("guest-shutdown")
	a.awaitState("solo", "speaker")
	must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpDelete}))
	b.await("the end of the dead VM", func(st api.PairStatus) bool { return st.State == "stopped" && b.QEMU() == nil })
}

// A start on a host whose images are outdated because the VM runs on the other host is refused for
// that, and not with what to remove so that the outdated images are used.
func TestStartBesideTheRunningVM(t *testing.T) {
	p := newTestPair(t)
	p.change = func(c *config.Pair) { c.AutoProtect = false }
	p.start("a").awaitState("solo", "speaker")
	p.change = func(c *config.Pair) {
		c.AutoProtect = false
		c.Disks = []config.Disk{{Path: t.TempDir() + "/image", Format: "raw", Size: 1 << 20, Kind: "replicated"}}
	}
	b := p.start("b")
	b.await("ready with outdated images, and told by a that the guest runs", func(st api.PairStatus) bool {
		return st.State == "standby" && b.disks.Layout().Usable() != nil && st.Loses == ""
	})
	if err := b.Ask(t.Context(), pair.Ask{Op: pair.OpStart}); err == nil || !strings.Contains(err.Error(), "the VM runs on host a") {
		t.Errorf("answered with: %v", err)
	}
}

// A host that cannot run the secondary for several reasons has all of them on one line.
func TestReasonsOnOneLine(t *testing.T) {
	p := newTestPair(t)
	p.start("b").plat.FailLaunches(errors.Join(errors.New("no room for the image"), errors.New("no room for overlays")))
	p.start("a").await("both reasons", func(st api.PairStatus) bool {
		return strings.Contains(st.Reason, "no room for the image; no room for overlays")
	})
}
