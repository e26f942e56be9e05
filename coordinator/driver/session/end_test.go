package session

import (
	"slices"
	"testing"

	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
	"colod/qmp/relay"
)

type notingRelay struct {
	*platformtest.Relay
	cut func()
}

func (r notingRelay) Cut() { r.cut() }

// TestOrderOfCuts: no checkpoint leaves the primary's host after its disk stream was cut.
func TestOrderOfCuts(t *testing.T) {
	for isPrimary, want := range map[bool][]string{true: {"state", "disks"}, false: {"disks", "state"}} {
		s, err := New("s-1", "b")
		must.OK(t, err)
		var got []string
		s.SetRelay(notingRelay{&platformtest.Relay{Now: relay.Stats{Primary: isPrimary}}, func() { got = append(got, "state") }})
		if s.End(func() { got = append(got, "disks") }); !slices.Equal(got, want) {
			t.Errorf("primary %t: the cuts are %q, want %q", isPrimary, got, want)
		}
	}
}
