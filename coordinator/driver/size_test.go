package driver

import (
	"context"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/pair"
)

// TestSizeFollows: an administrator changes the VM's memory and processors on one host only. The VM
// gets them at its next start, and keeps them on the other host, also when that host starts it.
func TestSizeFollows(t *testing.T) {
	const m = 1 << 20
	p := newTestPair(t)
	configure := func(s machine.Size) {
		p.change = func(c *config.Pair) { *c = *machine.WithSize(c, s) }
	}
	has := func(when string, want machine.Size, hosts ...string) {
		t.Helper()
		for _, host := range hosts {
			if memory, cpus, _ := p.QEMU(host).Size(t.Context()); memory != want.Memory || cpus != want.SMP {
				t.Fatalf("%s: the VM of node %s has %d MiB and %d processors, want %d and %d", when, host, memory/m, cpus, want.Memory/m, want.SMP)
			}
		}
	}
	again := func(s *testSide) {
		t.Helper()
		for _, ask := range []pair.Ask{{Op: pair.OpStop}, {Op: pair.OpStart}} {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if err := s.Ask(ctx, ask); err != nil {
				t.Fatal(err)
			}
		}
		s.awaitState("protected", "speaker")
	}
	old, large, other := machine.Size{Memory: 64 * m, SMP: 1}, machine.Size{Memory: 128 * m, SMP: 4}, machine.Size{Memory: 96 * m, SMP: 2}
	a, b := p.protected()

	configure(large)
	a = a.restart()
	st := a.awaitState("protected", "speaker")
	has("the configuration of a has changed", old, "a", "b")
	if st.VM.Memory != 64*m || st.Size == nil || *st.Size != (api.GuestSize{Memory: 64 * m, SMP: 1, ConfigMemory: 128 * m, ConfigSMP: 4, NextMemory: 128 * m, NextSMP: 4}) {
		t.Errorf("status of a: %+v, %+v", st.VM, st.Size)
	}
	if want := "the VM has 64M of memory, and gets 128M when host a starts it the next time"; !strings.Contains(a.log.String(), want) {
		t.Errorf("node a has no event %q", want)
	}

	again(a)
	has("a has started the guest", large, "a", "b")
	if st, _ := a.Status(); st.Size != nil {
		t.Errorf("a's configuration is that of the guest: %+v", st.Size)
	}
	if want := "the VM has 4 processors, and keeps this when host b starts it, although the configuration there says 1"; strings.Count(b.log.String(), want) != 1 {
		t.Errorf("node b has not one event %q:\n%s", want, b.log.String())
	}

	p.QEMU("a").Die("killed")
	b.awaitState("protected", "speaker")
	has("b has taken over", large, "a", "b")
	configure(old)
	b = b.restart()
	b.awaitState("protected", "speaker")
	again(b)
	has("b has started the guest", large, "a", "b")

	configure(other)
	b = b.restart()
	b.awaitState("protected", "speaker")
	has("the configuration of b has changed", large, "a", "b")
	again(b)
	has("b has started the guest with its own size", other, "a", "b")
}

// TestPluggedProcessors: if somebody has given a running VM more processors, its secondary has as
// many.
func TestPluggedProcessors(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	p.QEMU("a").Plug(3)
	a.supervision.Looks(t.Context())
	st := a.await("the processors", func(st api.PairStatus) bool { return st.VM.SMP == 3 })
	if st.Size == nil || st.Size.SMP != 3 || st.Size.NextSMP != 1 {
		t.Errorf("%+v", st.Size)
	}
	p.start("b")
	a.awaitState("protected", "speaker")
	if _, cpus, _ := p.QEMU("b").Size(t.Context()); cpus != 3 {
		t.Errorf("the copy has %d processors", cpus)
	}
}

// TestSizeReachesEveryHost: of three hosts, the one without a copy of the VM also remembers its
// size.
func TestSizeReachesEveryHost(t *testing.T) {
	p := newTestPair(t)
	p.HostNames = []string{"a", "b", "c"}
	p.change = func(c *config.Pair) { c.VM.Memory = 128 << 20 }
	a := p.start("a")
	a.awaitState("solo", "speaker")
	p.change = nil
	for _, s := range []*testSide{p.start("b"), p.start("c")} {
		st := s.await("the guest's size", func(st api.PairStatus) bool { return st.Size != nil })
		if st.Size.NextMemory != 128<<20 {
			t.Errorf("node %s would start the guest with %d bytes of memory", s.name, st.Size.NextMemory)
		}
	}
	a.awaitState("protected", "speaker") // nothing is to be connected while the test ends
}
