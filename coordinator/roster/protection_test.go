package roster

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
)

// pausedPrimary is host a with a paused VM, whose secondary is on b.
type pausedPrimary struct{ Daemon }

func (pausedPrimary) VMStatus(name string) (api.PairStatus, bool) {
	return api.PairStatus{Pair: name, State: "protected", Role: "speaker", Speaker: "a", Standby: "b", Paused: true, VM: &api.VMStatus{}}, true
}

// A paused VM cannot be copied again, so only a change that keeps its secondary is accepted.
func TestPausedVMKeepsItsSecondary(t *testing.T) {
	r, old := &Roster{daemon: pausedPrimary{}}, &config.Pair{Name: "g", Mode: "lockstep"}
	if loss, err := r.checkLoss(old, &config.Pair{Name: "g", Mode: "epoch"}); loss != "" || err != nil {
		t.Errorf("another mode: %q, %v", loss, err)
	}
	next := &config.Pair{Name: "g", Mode: "lockstep", State: config.State{Encryption: "plain"}}
	if _, err := r.checkLoss(old, next); err == nil || !strings.Contains(err.Error(), "colod resume g") {
		t.Errorf("another encryption: %v", err)
	}
}
