package witnessmove

import (
	"context"
	"testing"

	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
	"colod/internal/test/must"
)

func reportGeneration(id string, generation uint64) Report {
	return Report{Witness: id, Records: []witness.Record{{VM: "g", Generation: generation, Primary: "b"}}}
}

// lateSite has a host b that wins a swap at the old witness between the first question and its
// move.
type lateSite struct{}

func (lateSite) Ask(_ context.Context, host string, move *Move) (Report, error) {
	if host == "b" && move != nil {
		return reportGeneration("x-1", 4), nil
	}
	return reportGeneration("x-1", 3), nil
}

func TestNewestRecordAfterTheMoveCounts(t *testing.T) {
	s, err := askAll(t.Context(), lateSite{}, "a")
	must.OK(t, err)
	must.OK(t, s.moveAll(t.Context(), lateSite{}, s.listHosts(), Move{}))
	if records, err := s.mergeRecords(false); err != nil || len(records) != 1 || records[0].Generation != 4 {
		t.Errorf("the new witness gets %v: %v", records, err)
	}
}

func TestMoveOnlyToASuccessor(t *testing.T) {
	first := MakeHeir("")
	second := MakeHeir(first)
	learned := reportGeneration(first, 4)
	learned.Learned = []string{"g"}
	for name, c := range map[string]struct {
		host  Report
		move  Move
		moves bool
	}{
		"the successor":           {reportGeneration(first, 3), Move{To: second}, true},
		"the one it has replaced": {reportGeneration(second, 3), Move{To: first, Force: true}, false},
		"one of the same rank":    {reportGeneration(second, 3), Move{To: MakeHeir(first), Force: true}, false},
		"an unrelated one":        {reportGeneration(first, 3), Move{To: MakeHeir(MakeHeir("")), Force: true}, false},
		"a newer record":          {reportGeneration(first, 4), Move{To: second}, false},
		"a newer record, forced":  {reportGeneration(first, 4), Move{To: second, Force: true}, true},
		"a newer one of this run": {learned, Move{To: second, Force: true}, false},
	} {
		heir := &etcd.Candidate{ID: c.move.To, Reserved: c.move.To, VMs: []string{"g"}, Inherited: map[string]uint64{"g": 3}}
		if err := CheckMove(c.host, heir, c.move); (err == nil) != c.moves {
			t.Errorf("%s: %v", name, err)
		}
	}
}
