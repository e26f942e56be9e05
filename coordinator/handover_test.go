package coordinator

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// endHost ends a daemon as the shutdown of its host does: a QEMU that colod has left is killed.
func (p *testPair) endHost(name string) {
	p.T.Helper()
	p.hostEnds.Store(true)
	p.hosts[name].stop(p.T)
	p.hostEnds.Store(false)
	if qemu := p.QEMU(name); qemu != nil {
		qemu.Die("signal: killed")
	}
}

// TestHostEnds: a VM survives the planned shutdown of its primary's host, and is protected again
// when that host is back. If only colod is stopped, the VM stays where it is.
func TestHostEnds(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	qemu := p.QEMU("a")
	p.hosts["a"].stop(t)
	p.awaitState("b", "standby", "none")
	if !qemu.Lives() {
		t.Fatal("a stop of colod has ended the guest")
	}
	p.start("a")
	p.protected("a", "b")

	copied := p.QEMU("b")
	p.endHost("a")
	p.await("b", "service alone", func(s api.PairStatus) bool { return s.Speaker == "b" && s.State == "solo" && s.EndsWithHost })
	p.start("a")
	p.protected("b", "a")
	if p.QEMU("b") != copied {
		t.Error("the guest was started anew")
	}
}

// TestHostOfLoneVMEnds: a VM that no other host can take is shut down, and is started again with
// its host.
func TestHostOfLoneVMEnds(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.start("a")
	if st := p.awaitState("a", "solo", "speaker"); !st.EndsWithHost {
		t.Errorf("the status does not say that the guest ends with its host: %+v", st)
	}
	first := p.QEMU("a")
	p.endHost("a")
	if end := first.DeathReport(); !strings.Contains(end, "exit status 0") {
		t.Errorf("the guest did not shut itself down: %s", end)
	}
	p.start("a")
	p.awaitState("a", "solo", "speaker")
	if second := p.QEMU("a"); second == first || !second.Lives() {
		t.Error("the guest was not started again")
	}
}

// TestHandOver asks for the handover before colod is stopped, as colod-handover.service does. The
// handover has finished when the answer comes, and the host then accepts no VM.
func TestHandOver(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	st, err := p.hosts["a"].client.HandOver(t.Context(), patience)
	must.OK(t, err)
	if s := st.Pairs[0]; s.Speaker != "b" || s.Role != "none" || s.VM != nil || s.EndsWithHost {
		t.Errorf("after the handover the pair is %+v", s)
	}
	p.await("b", "service alone", func(s api.PairStatus) bool { return s.State == "solo" && s.Peer.Up && !s.Peer.Ready })
	if _, err := p.hosts["a"].client.HandOver(t.Context(), patience); err != nil {
		t.Errorf("a second time: %v", err)
	}
	p.endHost("a")
	p.start("a")
	p.protected("b", "a")
}
