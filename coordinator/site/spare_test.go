package site

import (
	"strings"
	"testing"

	"colod/coordinator/config"
)

func makeEntryOn(bridges string) *config.Pair {
	p := &config.Pair{}
	for bridge := range strings.FieldsSeq(bridges) {
		p.Networks = append(p.Networks, config.Network{Bridge: bridge})
	}
	p.Network = p.Networks[0]
	return p
}

// TestSpareKeepsEachCardInItsNetwork: the spare's own bridge is br7. It takes a VM, whose cards
// then change.
func TestSpareKeepsEachCardInItsNetwork(t *testing.T) {
	for _, c := range []struct{ theirs, taken, changed, want string }{
		{"br0", "br0 dmz", "br0 dmz", "br7 dmz"},
		{"br0", "br0 br7", "", "refused"},
		{"br7", "br7 dmz", "dmz", "dmz"},
		{"", "br0 dmz", "dmz", "dmz"},
		{"", "br0", "br0 dmz", "br7 dmz"},
		{"", "br0", "dmz", "dmz"},
	} {
		got, cards := []string{"refused"}, SpareCards{Tap: "t", Bridge: "br7", TheirBridge: c.theirs}
		if settled, err := cards.Settle(makeEntryOn(c.taken)); err == nil {
			got, cards.TheirBridge = nil, settled
			for _, card := range cards.Place(makeEntryOn(c.changed)).Cards() {
				got = append(got, card.Bridge)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
