package cli

import (
	"strings"
	"testing"

	"colod/coordinator/api"
)

// TestChangeThatAHostLacks: a change that is saved is no failure, and the command says where to
// follow it.
func TestChangeThatAHostLacks(t *testing.T) {
	for _, c := range []struct {
		open api.ConfigChange
		hint bool
	}{
		{api.ConfigChange{Pair: "web1", Kind: api.ConfigRemoved, Reason: "the witness does not answer"}, true},
		{api.ConfigChange{Pair: "web1", Kind: api.ConfigPending, Keys: []string{"vm.memory"}}, false},
	} {
		var said strings.Builder
		(&cli{out: &said, err: &said}).showChange(&api.SiteAnswer{Hosts: []api.SiteHost{{Node: "a"}, {Node: "b", Open: []api.ConfigChange{c.open}}}})
		if got := said.String(); !strings.HasPrefix(got, "host b: web1: ") || strings.Contains(got, "colod site shows") != c.hint {
			t.Errorf("%+v: %s", c.open, got)
		}
	}
}
