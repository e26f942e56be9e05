package witnessmove

import (
	"context"
	"strings"
	"testing"

	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
)

// fakeSite has hosts that must not be moved. A host without a report answers with err.
type fakeSite struct {
	t       *testing.T
	reports map[string]Report
	err     error
}

func (s fakeSite) Ask(_ context.Context, host string, move *Move) (Report, error) {
	if move != nil {
		s.t.Errorf("%s was moved", host)
	}
	if r, ok := s.reports[host]; ok {
		return r, nil
	}
	return Report{}, s.err
}

// TestRefusals: these are found before any host has given up its witness.
func TestRefusals(t *testing.T) {
	report := func(id string, generation uint64, primary string, alone ...string) Report {
		return Report{Witness: id, Peers: []string{"b"}, Alone: alone, Records: []witness.Record{{VM: "g", Generation: generation, Primary: primary}}}
	}
	for want, c := range map[string]struct {
		fakeSite
		force bool
	}{
		"host spare does not answer": {fakeSite{reports: map[string]Report{"a": report("x-1", 3, "spare"), "b": {}}, err: ErrAbsent}, false},
		"used different witnesses":   {fakeSite{reports: map[string]Report{"a": report("x-1", 3, "a"), "b": report("y-1", 9, "b")}}, true},
		`a knows "generation 3`:      {fakeSite{reports: map[string]Report{"a": report("x-1", 3, "a", "g"), "b": report("x-1", 4, "b")}}, false},
		`b knows "generation 3`:      {fakeSite{reports: map[string]Report{"a": report("x-1", 3, "a"), "b": report("x-1", 3, "b")}}, false},
	} {
		c.t = t
		if _, err := Accept(t.Context(), c.fakeSite, "a", &etcd.Candidate{}, c.force); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
