package driver

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/qmp"
)

// futurePlatform launches secondaries in a QEMU that cannot read the primary's stream.
type futurePlatform struct {
	platform.Platform
	launches *atomic.Int32
}

func (p futurePlatform) LaunchQEMU(ctx context.Context, cfg *config.Pair, dir string, incoming bool) (platform.QEMU, error) {
	p.launches.Add(1)
	qemu, err := p.Platform.LaunchQEMU(ctx, cfg, dir, incoming)
	if err != nil {
		return nil, err
	}
	return futureQEMU{qemu.(*platformtest.QEMU)}, nil
}

type futureQEMU struct{ *platformtest.QEMU }

func (futureQEMU) Version() qmp.Version { return qmp.Version{Major: 99} }

func (v futureQEMU) PrepareSecondary(_ context.Context, sock string) error {
	l, err := net.Listen("unix", sock)
	if err != nil {
		return err
	}
	go func() { <-v.Died(); l.Close() }()
	go func() {
		if c, err := l.Accept(); err == nil {
			c.Close()
			v.Die("load of migration failed")
		}
	}()
	return nil
}

// TestVersionsThatCannotPair: the primary names both versions, and launches no more secondaries
// until colod on the other host has started again.
func TestVersionsThatCannotPair(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	var launches atomic.Int32
	p.wrap = func(own platform.Platform) platform.Platform { return futurePlatform{own, &launches} }
	b := p.start("b")
	const want = "QEMU 99.0.0 there cannot take the VM from QEMU 7.2.0 here"
	a.await("both versions as the cause", func(st api.PairStatus) bool {
		_ = a.Ask(t.Context(), pair.Ask{Op: pair.OpProtect}) // in place of the backoff
		return strings.Contains(st.Reason, want)
	})
	b.await("a host that is ready", func(st api.PairStatus) bool { return st.State == "standby" })
	before := launches.Load()
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpProtect}); err == nil || launches.Load() != before {
		t.Errorf("another secondary was launched: %v", err)
	}
	p.wrap = nil
	b.restart()
	a.await("protection", func(st api.PairStatus) bool {
		return a.Ask(t.Context(), pair.Ask{Op: pair.OpProtect}) == nil && st.State == "protected"
	})
}

// TestRebootResetsTheSecondary: after a reboot of the primary, the secondary's devices are reset
// before it loads a checkpoint. That is no reboot of its own.
func TestRebootResetsTheSecondary(t *testing.T) {
	p := newTestPair(t)
	a, b := p.protected()
	events, stop := p.QEMU("b").Events()
	defer stop()
	beforeLoad, err := b.beforeLoad(t.Context())
	must.OK(t, err)
	boots := b.supervision.Guest.Boots.Load()
	must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpReboot}))
	must.Come(t, "a reset of the secondary", func() bool {
		must.OK(t, beforeLoad(t.Context()))
		for len(events) > 0 {
			if (<-events).Name == qmp.EventReset {
				return true
			}
		}
		return false
	})
	if now := b.supervision.Guest.Boots.Load(); now != boots {
		t.Errorf("the secondary counts %d boots, and had %d", now, boots)
	}
}
