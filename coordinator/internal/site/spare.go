package site

import (
	"slices"

	"colod/coordinator/config"
	"colod/internal/hardware"
)

// SpareCards says how a spare connects the network cards of a VM that another host has described.
type SpareCards struct {
	Tap         string // of the first card; the others add a letter to it
	Bridge      string // spare.bridge of this host
	TheirBridge string // spare.bridge of the other host, or ""
}

// Place returns the entry with this host's taps and bridges. Two hosts' spare.bridge are one network,
// whatever their names. Any other bridge keeps its name, so that no card gets into a foreign network.
// If the other host has no spare.bridge, a VM's only card counts as being on that network.
func (s SpareCards) Place(entry *config.Pair) *config.Pair {
	p, cards := *entry, slices.Clone(entry.Cards())
	for i := range cards {
		card := &cards[i]
		if card.Bridge == s.TheirBridge || s.TheirBridge == "" && len(cards) == 1 {
			card.Bridge = hardware.ChooseSpareBridge(card.Bridge, s.Bridge)
		}
		if card.Tap = s.Tap; i > 0 {
			card.Tap += string(rune('a' + i))
		}
		card.Uplink = card.Tap + "up"
	}
	if p.Network = cards[0]; len(cards) > 1 {
		p.Networks = cards
	}
	return &p
}
