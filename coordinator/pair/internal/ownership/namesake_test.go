package ownership

import (
	"testing"

	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// The other run may be alive on another machine, so a read of its record gives no right to send.
func TestRecordOfAnotherRun(t *testing.T) {
	start := func(run uint64) *identity.Tracker {
		return identity.New(identity.Options{Self: identity.Machine{Name: "a", Installation: "A"}, Run: run})
	}
	for writer, want := range map[uint64]bool{1: true, 2: false} {
		tr, r := New("g", "a", start(1)), record(6, "a", "")
		tr.FinishSwap(record(5, "a", ""), true)
		r.Reason = start(writer).Stamp(identity.Record(r), identity.Write{})
		if tr.FinishRead(r); tr.MayRunAlone() != want {
			t.Errorf("run 1 may run alone by the record of run %d: %v", writer, !want)
		}
	}
}

func TestOnlyNamedHostsClaim(t *testing.T) {
	for r, want := range map[witness.Record]bool{
		{}: true, record(5, "a", ""): true, record(5, "b", "a"): true, record(5, "b", ""): false, record(5, "b", "c"): false,
	} {
		tr := New("g", "a", identity.New(identity.Options{}))
		if tr.Learn(r); tr.IsClaimable() != want {
			t.Errorf("a may claim %v: %v", r, !want)
		}
	}
}
