package driver

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/placement"
	"colod/coordinator/session"
	"colod/internal/hardware"
	"colod/internal/test/must"
)

// offering is a network whose other hosts have announced these offers.
type offering struct {
	Network
	offers []string
}

func (o offering) Offers(_, what string) bool { return slices.Contains(o.offers, what) }

var (
	olderHost = offering{offers: []string{session.OffersDifferences}}
	newerHost = offering{offers: []string{session.OffersDifferences, hardware.Offer}}
)

func TestTraitsAtBoot(t *testing.T) {
	const mac = "52:54:00:12:34:56"
	lean := hardware.Traits{NoVAPIC: true}
	narrow := hardware.Traits{NoVAPIC: true, MTUs: map[string]uint16{mac: 1400}}
	for name, c := range map[string]struct {
		card  config.Network
		other offering
		want  hardware.Traits
	}{
		"usual":                          {config.Network{}, newerHost, lean},
		"narrow":                         {config.Network{MTU: 1400}, newerHost, narrow},
		"narrow, the other host is down": {config.Network{MTU: 1400}, offering{}, narrow},
		"a card that cannot tell":        {config.Network{MTU: 1400, Model: "e1000e"}, newerHost, lean},
		"beside an earlier release":      {config.Network{MTU: 1400}, olderHost, hardware.Traits{}},
	} {
		c.card.MAC = mac
		got := chooseTraits(&config.Pair{Nodes: []config.PairNode{{Name: "b"}}, Network: c.card}, c.other)
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
		refused := map[string]string{}
		if left := dropOlderHosts(got, []placement.Facts{{Name: "b"}}, olderHost, refused); len(refused) != len(c.want.MTUs) || len(left)+len(refused) != 1 {
			t.Errorf("%s: an earlier release is refused with %q", name, refused)
		}
	}
}

// TestCopyKeepsTheMachine: a secondary, and a VM from a snapshot, follow the description and not
// the configuration. That of an earlier release has no traits.
func TestCopyKeepsTheMachine(t *testing.T) {
	for text, want := range map[string]hardware.Traits{
		`{}`: {},
		`{"traits":{"no_vapic":true,"mtus":{"52:54:00:12:34:56":9000}}}`: {NoVAPIC: true, MTUs: map[string]uint16{"52:54:00:12:34:56": 9000}},
	} {
		var m model
		must.OK(t, json.Unmarshal([]byte(text), &m.asked))
		if got := m.pair(&config.Pair{Network: config.Network{MTU: 1400}}).VM.Traits; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v", text, got)
		}
	}
}
