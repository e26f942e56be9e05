package config

import (
	"fmt"
	"strings"
	"testing"

	"colod/internal/test/must"
)

const oneCard = `network: {bridge: br0, tap: vm0, mac: 52:54:00:12:34:56}`

// withCards is the good configuration with other network cards.
func withCards(t *testing.T, text string) string {
	t.Helper()
	if !strings.Contains(good, oneCard) {
		t.Fatal("the configuration has no network")
	}
	return strings.Replace(good, oneCard, text, 1)
}

// TestCards: a VM with several network cards has its own settings for each card. A list of one card
// is the same as the key network, also for hosts that know only that key.
func TestCards(t *testing.T) {
	c, err := Parse("x.yaml", []byte(withCards(t, `networks:
      - {bridge: br0, tap: vm0, mac: 52:54:00:12:34:56, pci: '03.0'}
      - {bridge: br1, tap: vm1, mac: 52:54:00:12:34:57, pci: '04.0', mtu: 9000, vlan: 7}`)))
	must.OK(t, err)
	p := &c.Pairs[0]
	cards := p.Cards()
	if len(cards) != 2 || cards[1].Uplink != "vm1up" || cards[1].MTU != 9000 || cards[1].VLAN.String() != "7" || cards[1].Number != 1 || p.Network.Tap != "vm0" {
		t.Errorf("%+v", p)
	}
	if one := p.Card(1); one.Network.Tap != "vm1" || len(one.Cards()) != 1 || one.Name != p.Name {
		t.Errorf("the second card alone: %+v", one)
	}
	b, err := EncodePair(p)
	must.OK(t, err)
	if again, err := CheckPair("the registry", b); err != nil || len(again.Cards()) != 2 || again.Cards()[1].MAC != cards[1].MAC {
		t.Errorf("%v: %s", err, b)
	}
	if _, err := DecodePair("the registry", b, "br7", "colod1"); err == nil || !strings.Contains(err.Error(), "the VM has 2 network cards") {
		t.Errorf("for a node with one bridge: %v", err)
	}

	c, err = Parse("x.yaml", []byte(withCards(t, "networks: [{bridge: br0, tap: vm0, mac: 52:54:00:12:34:56}]")))
	must.OK(t, err)
	old, err := Parse("x.yaml", []byte(good))
	must.OK(t, err)
	list, err1 := EncodePair(&c.Pairs[0])
	single, err2 := EncodePair(&old.Pairs[0])
	if err1 != nil || err2 != nil || string(list) != string(single) {
		t.Errorf("a list of one is %s, not %s", list, single)
	}
}

// TestCardProblems: mistakes in a list of network cards are named with their place.
func TestCardProblems(t *testing.T) {
	const first = "{bridge: br0, tap: vm0, mac: 52:54:00:12:34:56, pci: '03.0'}"
	for _, c := range []struct{ name, text, want string }{
		{"both", oneCard + "\n    networks: [" + first + "]", "pairs[0].networks: network is given too; write the card of network as the first item of networks, and remove network"},
		{"neither", "mode: lockstep", "pairs[0].network: the key is missing"},
		{"none", "networks: []", "pairs[0].networks: the list is empty"},
		{"one address", "networks: [" + first + ", {bridge: br1, tap: vm1, mac: '52:54:00:12:34:56'}]",
			`pairs[0].networks[1].mac: "52:54:00:12:34:56" is also used by pairs[0].networks[0].mac; give each network card its own address`},
		{"one tap", "networks: [" + first + ", {bridge: br1, tap: vm0, mac: 52:54:00:12:34:57}]",
			`pairs[0].networks[1].tap: device "vm0" is also used by pairs[0].networks[0].tap`},
		{"one place", "networks: [" + first + ", {bridge: br1, tap: vm1, mac: 52:54:00:12:34:57, pci: '03.0'}]",
			`pairs[0].networks[1].pci: another network card is at "03.0" already`},
		{"a tap that is a bridge", "networks: [" + first + ", {bridge: vm0, tap: vm1, mac: 52:54:00:12:34:57}]", ""},
		{"no bridge", "networks: [" + first + ", {tap: vm1, mac: 52:54:00:12:34:57}]", "pairs[0].networks[1].bridge: the key is missing"},
		{"too many", "networks: [" + strings.Repeat(first+", ", 8) + first + "]", "pairs[0].networks: 9 network cards are listed; list at most 8"},
	} {
		got, err := Parse("x.yaml", []byte(withCards(t, c.text)))
		if c.want == "" {
			if err != nil || !strings.Contains(fmt.Sprint(got.Warnings), `pairs[0].networks[0].tap: "vm0" is also a bridge (pairs[0].networks[1].bridge)`) {
				t.Errorf("%s: %v, %v", c.name, err, got.Warnings)
			}
		} else if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
