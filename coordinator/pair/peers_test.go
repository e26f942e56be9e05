package pair

import (
	"slices"
	"testing"

	"colod/coordinator/witness"
)

// newReadyMachine makes a pair machine that is ready to run a secondary for host a.
func newReadyMachine(t *testing.T) *Machine {
	t.Helper()
	m := New(Config{VM: "g", Self: "b", Peers: []string{"a", "c"}, Strict: true})
	m.Step(Start{Boot: 1})
	m.Step(PeerUp{Peer: "a"})
	m.Step(PeerUp{Peer: "c"})
	m.Step(QEMUFound{Op: m.qemu.finding})
	m.Step(RecordRead{Op: m.owner.ReadOp, Record: witness.Record{VM: "g", Generation: 3, Primary: "a"}})
	m.Step(Muted{Op: m.path.muting})
	if m.State() != Ready || !m.isReady() {
		t.Fatalf("%s, %s", m.State(), m.Reason())
	}
	return m
}

// sent are the messages of a kind among the actions, by receiver.
func sent[M Message](acts []Action) map[string]M {
	got := map[string]M{}
	for _, a := range acts {
		if s, ok := a.(Send); ok {
			if msg, ok := s.Msg.(M); ok {
				got[s.To] = msg
			}
		}
	}
	return got
}

// TestPrepareOfAnotherThanThePrimary: a host that the record does not name as the primary gets no
// secondary, however new a record it reports.
func TestPrepareOfAnotherThanThePrimary(t *testing.T) {
	m := newReadyMachine(t)
	acts := m.Step(Received{From: "c", Msg: Prepare{Session: "c-1", Generation: 3}})
	if _, ok := sent[Refused](acts)["c"]; !ok || m.State() != Ready {
		t.Fatalf("the same generation: %v", acts)
	}
	acts = m.Step(Received{From: "c", Msg: Prepare{Session: "c-2", Generation: 4}})
	if len(sent[Refused](acts)) != 0 || m.State() != Ready {
		t.Fatalf("a newer generation is to be looked at: %v", acts)
	}
	acts = m.Step(RecordRead{Op: m.owner.ReadOp, Record: witness.Record{VM: "g", Generation: 4, Primary: "a", Secondary: "d"}})
	if _, ok := sent[Refused](acts)["c"]; !ok || m.State() != Ready {
		t.Fatalf("the record does not name it: %v", acts)
	}
	acts = m.Step(Received{From: "a", Msg: Prepare{Session: "a-1", Generation: 4}})
	if m.State() != Syncing || m.Partner() != "a" {
		t.Fatalf("the speaker is refused: %v", acts)
	}
	// Neither the messages nor the loss of a third host count in the session.
	m.Step(QEMULaunched{Op: m.qemu.launching})
	if acts := m.Step(Received{From: "a", Msg: Prepare{Session: "a-1", Generation: 4}}); len(sent[Prepared](acts)) != 1 {
		t.Fatalf("the same request again: %v", acts)
	}
	if acts := m.Step(Received{From: "c", Msg: Prepare{Session: "a-1", Generation: 4}}); len(sent[Prepared](acts)) != 0 {
		t.Fatalf("another one's request with the speaker's session: %v", acts)
	}
	m.Step(Received{From: "c", Msg: Abort{Session: "a-1", Reason: "not yours"}})
	m.Step(Received{From: "c", Msg: PeerEnded{Generation: 4, Reason: "not yours"}})
	m.Step(PeerDown{Peer: "c", Reason: "silent"})
	if m.State() != Syncing || m.Session() != "a-1" {
		t.Fatalf("%s: %s", m.State(), m.Reason())
	}
}

// TestPrepareWithoutWitness: a host that cannot read the record could not
// take over, so it does not become a secondary.
func TestPrepareWithoutWitness(t *testing.T) {
	m := newReadyMachine(t)
	m.Step(Received{From: "a", Msg: Prepare{Session: "a-1", Generation: 4}})
	acts := m.Step(RecordRead{Op: m.owner.ReadOp, Err: "no answer"})
	if _, ok := sent[Refused](acts)["a"]; !ok || m.State() != Ready {
		t.Fatalf("%v", acts)
	}
}

// TestWishOfAnotherHost: the primary answers the host that has forwarded a request.
func TestWishOfAnotherHost(t *testing.T) {
	m := newReadyMachine(t)
	acts := m.Step(Ask{ID: 7, Op: OpMigrate, Target: "c", Role: Primary})
	want := Request{Op: OpMigrate, Target: "c", Role: Primary}
	if got := sent[Request](acts)["a"]; got != want {
		t.Fatalf("%v", acts)
	}
	acts = m.Step(Received{From: "a", Msg: Reply{Op: OpMigrate, Err: "host c has no room"}})
	if !slices.Contains(acts, Action(Answer{ID: 7, Err: "host c has no room"})) {
		t.Fatalf("%v", acts)
	}
	m.Step(Ask{ID: 8, Op: OpReboot})
	acts = m.Step(PeerDown{Peer: "a", Reason: "silent"})
	if len(acts) == 0 {
		t.Fatal("nobody answers when the speaker is lost")
	}
}
