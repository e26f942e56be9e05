package coordinator

import (
	"os"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

// A VM gets the agent's port without a setting, once its other host has been seen to know that port.
func TestAgentPortBesideAnOlderHost(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	startOlder := func() {
		b := p.prepare("b")
		b.lacks = "agent-port-1"
		p.launch(b)
	}
	restart := func() {
		t.Helper()
		for _, op := range []pair.Op{pair.OpStop, pair.OpStart} {
			_, err := p.hosts["a"].client.Ask(t.Context(), "g", op, -1)
			must.OK(t, err)
		}
	}
	expectPort := func(want bool) {
		t.Helper()
		p.protected("a", "b")
		if a, b := p.QEMU("a").Traits().AgentPort, p.QEMU("b").Traits().AgentPort; a != want || b != want {
			t.Fatalf("the primary has the port: %t, the secondary: %t, want %t", a, b, want)
		}
	}
	p.start("a")
	p.await("a", "the VM's start", func(s api.PairStatus) bool { return s.State == "solo" })
	startOlder()
	expectPort(false) // host b was unknown at the boot
	restart()
	expectPort(false)

	p.hosts["b"].stop(t)
	p.start("b")
	note := registry.LocateAgentPortNote(p.hosts["a"].cfg.StateDir, "b")
	p.await("a", "the note about host b", func(api.PairStatus) bool { _, err := os.Stat(note); return err == nil })
	expectPort(false) // the running VM keeps its hardware
	restart()
	expectPort(true)

	p.hosts["b"].stop(t)
	p.await("a", "the loss of the secondary", func(s api.PairStatus) bool { return s.State == "solo" })
	p.hosts["a"].stop(t)
	p.start("a")
	p.await("a", "the adoption", func(s api.PairStatus) bool { return s.State == "solo" })
	if got := p.hosts["a"].daemon.peers.FindHostWithoutAgentPort([]string{"b"}); got != "" {
		t.Errorf("after a restart, host %s counts as older", got)
	}
	// Neither host has described itself, and only host b was ever seen to know the port.
	if all := p.hosts["a"].daemon.peers.Candidates([]string{"b", "c"}, true); len(all) != 2 || all[0].NoAgentPort || !all[1].NoAgentPort {
		t.Errorf("the candidates are %+v", all)
	}

	startOlder()
	p.await("a", "the refusal", func(s api.PairStatus) bool {
		return s.State == "solo" && strings.Contains(s.Reason, "too old for the VM's guest agent port")
	})
}
