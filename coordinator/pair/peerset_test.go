package pair

import (
	"slices"
	"testing"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// newPeerSet returns the peers of host a, which knows generation 5 of witness x. Host b is
// connected.
func newPeerSet() *peerSet {
	owner := ownership.New("g", "a", identity.New(identity.Options{}))
	owner.Witness = "x"
	owner.Learn(witness.Record{VM: "g", Generation: 5, Primary: "a"})
	ps := &peerSet{cfg: &Config{Self: "a", Identity: owner.Identity}, out: &outbox{}, clock: &clock{}, owner: &owner}
	ps.ensure("b").up = true
	return ps
}

func TestPeerSetReadsStatus(t *testing.T) {
	for _, c := range []struct {
		name                           string
		status                         Status
		newest                         uint64
		ready, rival, newer, hasNoQEMU bool
	}{
		{name: "ready", status: Status{Witness: "x", State: Ready, Ready: true, Generation: 4}, newest: 5, ready: true, hasNoQEMU: true},
		{name: "newer primary", status: Status{Witness: "x", State: Unprotected, Role: Primary, HasQEMU: true, Generation: 7}, newest: 7, newer: true},
		{name: "still claiming", status: Status{Witness: "x", State: Claiming, Role: Primary, HasQEMU: true, Generation: 7}, newest: 7},
		{name: "ready at another arbiter", status: Status{Witness: "y", State: Ready, Ready: true, Generation: 9}, newest: 5, hasNoQEMU: true},
		{name: "primary at another arbiter", status: Status{Witness: "y", State: Unprotected, Role: Primary, HasQEMU: true, Generation: 9}, newest: 5, rival: true},
	} {
		ps := newPeerSet()
		ps.storeStatus("b", &c.status)
		if got := ps.newestGeneration(); got != c.newest {
			t.Errorf("%s: the newest generation is %d, want %d", c.name, got, c.newest)
		}
		got := []bool{len(ps.listReady()) == 1, ps.explainRival() != "", ps.findNewerPrimary() == "b", ps.hasNoQEMU("b")}
		if want := []bool{c.ready, c.rival, c.newer, c.hasNoQEMU}; !slices.Equal(got, want) {
			t.Errorf("%s: ready, rival, newer primary and no VM are %v, want %v", c.name, got, want)
		}
	}
}

func TestPeerSetReportsChanges(t *testing.T) {
	for _, c := range []struct {
		name string
		lost bool // between the two statuses
		boot uint64
		want statusChange
	}{
		{"nothing new", false, 1, statusChange{}},
		{"reconnected", true, 1, statusChange{becameReady: true}},
		{"restarted", true, 2, statusChange{restarted: true, becameReady: true}},
		{"restarted unnoticed", false, 2, statusChange{restarted: true, restartedWhileUp: true, becameReady: true}},
	} {
		ps := newPeerSet()
		ps.storeStatus("b", &Status{Boot: 1, Ready: true})
		if c.lost {
			ps.markDown("b")
		}
		if got := ps.storeStatus("b", &Status{Boot: c.boot, Ready: true}); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// TestLostRivalStillCounts: a lost rival may still run the VM, until it reports that it does not.
func TestLostRivalStillCounts(t *testing.T) {
	ps := newPeerSet()
	ps.storeStatus("b", &Status{Witness: "y", State: Unprotected, HasQEMU: true, Generation: 1})
	if ps.markDown("b"); ps.explainRival() == "" {
		t.Error("a lost rival is forgotten")
	}
	if ps.storeStatus("b", &Status{State: Idle}); ps.explainRival() == "" {
		t.Error("a rival whose colod is starting is forgotten")
	}
	if ps.storeStatus("b", &Status{Witness: "x", State: Ready}); ps.explainRival() != "" {
		t.Error("a node that uses this arbiter now is still a rival")
	}
}
