package coordinator

import (
	"slices"
	"testing"

	"colod/coordinator/api"
	"colod/internal/fallback"
)

// TestBothHostsShowFallbacks: those of a VM's other host, for as long as it has the copy, and no
// host shows those of the other host itself. The memory of a fake QEMU cannot be read.
func TestBothHostsShowFallbacks(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	a, b := p.start("a"), p.start("b")
	p.protected("a", "b")
	has := func(all []fallback.Fallback, k *fallback.Kind, host string) bool {
		return slices.ContainsFunc(all, func(f fallback.Fallback) bool { return f.Name == k.Name && f.Node == host })
	}
	fallback.SmallBuffers.Report(b.daemon.ctx, "a test says so")
	p.await("a", "the secondary's fallback", func(st api.PairStatus) bool {
		b.daemon.sendFacts("a")
		return has(st.Fallbacks, fallback.PrimaryMemory, "") && has(st.Fallbacks, fallback.SecondaryMemory, "b")
	})
	if here, there := a.daemon.Status().Fallbacks, b.daemon.Status().Fallbacks; has(here, fallback.SmallBuffers, "") || !has(there, fallback.SmallBuffers, "") {
		t.Errorf("host a has %v, and host b %v", here, there)
	}
	p.crash("b")
	if st := p.awaitState("a", "solo", "speaker"); has(st.Fallbacks, fallback.SecondaryMemory, "b") {
		t.Errorf("without a secondary: %v", st.Fallbacks)
	}
}
