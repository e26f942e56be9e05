package coldstart

import (
	"testing"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

func TestImagesNeedTheHistoryOfTheRecord(t *testing.T) {
	start := func(run uint64, epochs ...identity.Epoch) *identity.Tracker {
		return identity.New(identity.Options{
			Self: identity.Machine{Name: "a", Installation: "A"}, Run: run, HasDisks: true, Saved: identity.History{Epochs: epochs},
		})
	}
	r := witness.Record{VM: "g", Generation: 5, Primary: "a"}
	r.Reason = start(1, "1.x", "3.y").Stamp(identity.Record(r), identity.Write{})
	for id, blocked := range map[*identity.Tracker]bool{start(2, "1.x", "3.y"): false, start(2, "1.x"): true} {
		owner := ownership.New("g", "a", id)
		owner.Learn(r)
		if d := New("g", "a", wait, &owner); d.BlockStart() != blocked {
			t.Errorf("with the epochs %v, the start is blocked: %v", id.Report().Epochs, !blocked)
		}
	}
}
