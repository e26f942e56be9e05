package driver

import (
	"encoding/json"
	"reflect"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/internal/hardware"
	"colod/internal/test/must"
)

func TestTraitsAtBoot(t *testing.T) {
	const mac = "52:54:00:12:34:56"
	lean := hardware.Traits{NoVAPIC: true}
	narrow := hardware.Traits{NoVAPIC: true, MTUs: map[string]uint16{mac: 1400}}
	for name, c := range map[string]struct {
		card config.Network
		want hardware.Traits
	}{
		"usual":                   {config.Network{}, lean},
		"narrow":                  {config.Network{MTU: 1400}, narrow},
		"a card that cannot tell": {config.Network{MTU: 1400, Model: "e1000e"}, lean},
	} {
		c.card.MAC = mac
		got := machine.ChooseTraits(&config.Pair{Network: c.card})
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// TestCopyKeepsTheMachine: a secondary, and a VM from a snapshot, follow the description and not
// the configuration. A description may have no traits.
func TestCopyKeepsTheMachine(t *testing.T) {
	for text, want := range map[string]hardware.Traits{
		`{}`: {},
		`{"traits":{"no_vapic":true,"mtus":{"52:54:00:12:34:56":9000}}}`: {NoVAPIC: true, MTUs: map[string]uint16{"52:54:00:12:34:56": 9000}},
	} {
		var m model
		must.OK(t, json.Unmarshal([]byte(text), &m.asked))
		if got := m.withMachine(&config.Pair{Network: config.Network{MTU: 1400}}).VM.Traits; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v", text, got)
		}
	}
}
