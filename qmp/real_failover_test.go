package qmp

import (
	"context"
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/qmp/qemutest"
	"colod/qmp/relay"
)

// survive has v take over or continue after the relays were cut, and checks that it is an ordinary
// running QEMU then.
func survive(t testing.TB, v *QEMU) time.Duration {
	t.Helper()
	ctx := testContext(t, 20*time.Second)
	start := time.Now()
	resumed, err := v.LostHeartbeat(ctx)
	must.OK(t, err)
	took := time.Since(start)
	if resumed.IsZero() {
		t.Fatal("LostHeartbeat says that the VM was not in COLO")
	}
	s, err := v.QueryStatus(ctx)
	if err != nil || !s.Running {
		t.Fatalf("guest does not run: %+v, %v", s, err)
	}
	if c, err := v.QueryColo(ctx); err != nil || c.Mode != "none" {
		t.Fatalf("still in COLO: %+v, %v", c, err)
	}
	// Once more is no error and changes nothing.
	if resumed, err := v.LostHeartbeat(ctx); err != nil || !resumed.IsZero() {
		t.Fatalf("LostHeartbeat outside COLO: %v, %v", resumed, err)
	}
	return took
}

func (x *pair) cut() {
	x.rp.Cut()
	x.rs.Cut()
}

func killNow(t testing.TB, v *QEMU) {
	t.Helper()
	must.OK(t, v.proc.kill())
	<-v.Died()
}

// TestRealLossOfSecondary: QEMU finds out by itself that a checkpoint has nobody to go to.
// TestRealLossesUnderLoad has the other losses.
func TestRealLossOfSecondary(t *testing.T) {
	x := startPair(t)
	killNow(t, x.s)
	if _, err := x.p.Checkpoint(testContext(t, 60*time.Second)); !errors.Is(err, ErrColoExit) {
		t.Fatalf("checkpoint without a secondary: %v, want ErrColoExit", err)
	}
	x.cut()
	survive(t, x.p)
}

// freeze stops the process and waits until the kernel says so.
func freeze(t testing.TB, v *QEMU) {
	t.Helper()
	must.OK(t, procstat.Freeze(v.PID()))
}

func TestRealFrozenPeer(t *testing.T) {
	for _, c := range []struct {
		name    string
		primary bool // who freezes
		within  bool // a checkpoint
		noCut   bool // LostHeartbeat's own yank must do
		proxmox bool // QEMU takes no yank
	}{
		{name: "primary idle", primary: true},
		{name: "primary in checkpoint", primary: true, within: true},
		{name: "primary in checkpoint without cut", primary: true, within: true, noCut: true},
		{name: "primary in checkpoint on Proxmox VE", primary: true, within: true, proxmox: true},
		{name: "secondary in checkpoint on Proxmox VE", within: true, proxmox: true},
		{name: "secondary idle"},
		{name: "secondary in checkpoint", within: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			if c.proxmox {
				t.Setenv("COLOD_QEMU", "")
				qemutest.UseProxmox(t)
			}
			x := startPair(t)
			if c.proxmox && x.s.mon.tr.oob {
				t.Fatal("the stand-in takes out-of-band commands")
			}
			if _, err := x.p.Checkpoint(ctx); err != nil {
				t.Fatal(err)
			}
			frozen, survivor := x.s, x.p
			if c.primary {
				frozen, survivor = x.p, x.s
			}
			if c.within {
				if !freezeWithin(ctx, t, x, frozen) {
					t.Log("the checkpoint was over before the freeze")
				}
			} else {
				freeze(t, frozen)
			}
			if !c.noCut {
				x.cut()
			}
			t.Logf("survivor ran after %v", survive(t, survivor))
		})
	}
}

// freezeWithin freezes v while a checkpoint is under way: at the primary's STOP.
func freezeWithin(ctx context.Context, t testing.TB, x *pair, v *QEMU) bool {
	t.Helper()
	ev := x.p.Subscribe(0)
	defer ev.Close()
	for range 20 {
		must.OK(t, x.p.TriggerCheckpoint(ctx))
		for e := range ev.C {
			if e.Name == EventStop {
				break
			}
		}
		freeze(t, v)
		// In the middle if the other one does not get to its RESUME.
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
		}
		if x.rp.Stats().Phase != relay.Idle || x.rs.Stats().Phase != relay.Idle {
			return true
		}
		must.OK(t, v.proc.signal(unix.SIGCONT))
		for e := range ev.C {
			if e.Name == EventResume {
				break
			}
		}
	}
	freeze(t, v)
	return false
}
