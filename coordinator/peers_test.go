package coordinator

import (
	"strings"
	"testing"

	"colod/coordinator/api"
)

// No protection begins with a host that is too old, whichever role that host would have. The VM
// keeps running, both hosts say why it is unprotected, and neither takes the other for lost.
func TestHostThatIsTooOld(t *testing.T) {
	t.Parallel()
	for role, old := range map[string]string{"primary": "a", "secondary": "b"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			p := newTestPair(t)
			for _, name := range []string{"a", "b"} {
				n := p.prepare(name)
				if name == old {
					n.lacks = "host-removal"
				}
				p.launch(n)
			}
			cure := "host " + old + " has colod test, which is too old: upgrade that host to e72ed8ef first"
			p.await("a", "the refusal", func(s api.PairStatus) bool { return s.State == "solo" && strings.Contains(s.Reason, cure) })
			qemu := p.QEMU("a")
			for _, name := range []string{"a", "b"} {
				p.await(name, "the cure in the verdict", func(s api.PairStatus) bool {
					return s.Peer.Up && s.Speaker == "a" && s.Standby == "" && s.Verdict != nil && strings.Contains(s.Verdict.Why, cure)
				})
				if log := p.hosts[name].log.String(); strings.Contains(log, "considered lost") {
					t.Errorf("host %s has lost the other host:\n%s", name, log)
				}
			}
			if p.hosts["b"].daemon.roster.Driver("g").QEMU() != nil {
				t.Error("host b has a QEMU")
			}
			other := map[string]string{"a": "b", "b": "a"}[old]
			if _, err := p.begin(other, api.TrialRequest{}); err == nil || !strings.Contains(err.Error(), cure) {
				t.Errorf("a trial: %v", err)
			}

			// The upgrade restarts colod on that host.
			p.hosts[old].stop(t)
			p.start(old)
			p.protected("a", "b")
			if p.QEMU("a") != qemu {
				t.Error("the VM has not kept its QEMU")
			}
		})
	}
}
