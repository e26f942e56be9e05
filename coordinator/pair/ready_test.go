package pair

import (
	"testing"

	"colod/coordinator/witness"
)

// TestWithdrawnRequestLaunchesNothing: a request for a secondary waits while the host gets ready.
// If the primary gives the session up meanwhile, a QEMU for that session would block the next
// request until its copy times out.
func TestWithdrawnRequestLaunchesNothing(t *testing.T) {
	for _, c := range []struct {
		name      string
		meanwhile Event
		want      State
	}{
		{"the primary gives up", Received{From: "b", Msg: Abort{Session: "s-1"}}, Ready},
		{"its status has no session", Received{From: "b", Msg: Status{Boot: 1, State: Unprotected, Role: Primary, Generation: 3}}, Ready},
		{"it is lost", PeerDown{Peer: "b"}, Ready},
		{"it gives an older session up", Received{From: "b", Msg: Abort{Session: "s-0"}}, Syncing},
		{"it still waits", Received{From: "b", Msg: Status{Boot: 1, State: Syncing, Role: Primary, Generation: 3, Session: "s-1"}}, Syncing},
		{"another node is lost", PeerDown{Peer: "c"}, Syncing},
	} {
		m := New(Config{VM: "g", Self: "a", Peers: []string{"b", "c"}})
		m.owner.Learn(witness.Record{VM: "g", Generation: 3, Primary: "b"})
		m.toReady("the VM runs on host b")
		m.Step(PeerUp{Peer: "b"})
		m.Step(Received{From: "b", Msg: Prepare{Session: "s-1", Generation: 3}})
		m.Step(c.meanwhile)
		if m.Step(Muted{Op: m.path.muting}); m.state != c.want {
			t.Errorf("%s: the state is %v, want %v", c.name, m.state, c.want)
		}
	}
}
