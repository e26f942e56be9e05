package roster

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/internal/settings"
	"colod/coordinator/registry"
)

// pausedPrimary is host a with a paused VM, whose secondary is on b.
type pausedPrimary struct {
	Daemon
	isOtherOld bool
}

func (pausedPrimary) PairStatus(name string) (api.PairStatus, bool) {
	return api.PairStatus{Pair: name, State: "protected", Role: "speaker", Speaker: "a", Standby: "b", Paused: true, VM: &api.VMStatus{}}, true
}

func (pausedPrimary) Peer(name string) *registry.Node {
	return map[string]*registry.Node{"b": {Colod: "0.2.0"}}[name]
}

func (d pausedPrimary) Offers(_, what string) bool {
	return what != settings.OfferLive || !d.isOtherOld
}

// TestOldSecondaryKeepsItsCopyOfAPausedVM: an earlier release drops its secondary for any setting,
// and a paused VM cannot be copied again.
func TestOldSecondaryKeepsItsCopyOfAPausedVM(t *testing.T) {
	old, next := &config.Pair{Name: "g", Mode: "lockstep"}, &config.Pair{Name: "g", Mode: "epoch"}
	if loss, err := (&Roster{daemon: pausedPrimary{}}).checkLoss(old, next); loss != "" || err != nil {
		t.Errorf("with this release: %q, %v", loss, err)
	}
	if _, err := (&Roster{daemon: pausedPrimary{isOtherOld: true}}).checkLoss(old, next); err == nil || !strings.Contains(err.Error(), "colod resume g") {
		t.Errorf("with an earlier release: %v", err)
	}
}
