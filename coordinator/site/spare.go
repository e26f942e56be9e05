package site

import (
	"fmt"
	"slices"

	"colod/coordinator/config"
	"colod/internal/hardware"
)

// A spare is a host that may run the secondary of a VM that does not list it. It gets the VM's
// entry (its configuration) from another host, whose bridges may have other names. This file puts
// the VM's network cards on the spare's own taps and bridges. The key spare.bridge names a host's
// bridge for such VMs.

// SpareCards says how a spare connects the network cards of a VM that another host has described.
type SpareCards struct {
	Tap         string // the tap of the first card; the other cards add a letter to it
	Bridge      string // spare.bridge of this host
	TheirBridge string // spare.bridge of the other host, or ""
}

// noBridge stands for the spare.bridge of a host that has none. No bridge can have this name.
const noBridge = "/"

// Settle decides once, when the spare takes the VM, which bridge of the other host corresponds to
// this host's spare.bridge. The caller stores the result as TheirBridge, so that a later change of
// the VM's cards moves no card into another network.
func (s SpareCards) Settle(entry *config.Pair) (theirBridge string, err error) {
	cards := entry.Cards()
	switch {
	case s.TheirBridge == "" && len(cards) == 1:
		return cards[0].Bridge, nil
	case s.TheirBridge == "":
		return noBridge, nil
	}
	return s.TheirBridge, s.checkCards(cards)
}

// checkCards refuses a card whose bridge has the name of this host's spare.bridge, but is another
// network on the other host.
func (s SpareCards) checkCards(cards []config.Network) error {
	isNamedOtherwise := s.TheirBridge != "" && s.TheirBridge != noBridge && s.TheirBridge != s.Bridge
	if isNamedOtherwise && slices.ContainsFunc(cards, func(c config.Network) bool { return c.Bridge == s.Bridge }) {
		return fmt.Errorf("the VM has a card on %[1]s, but %[1]s is spare.bridge here, and so the network that the other host calls %[2]s: "+
			"give the bridges the same names on both hosts", s.Bridge, s.TheirBridge)
	}
	return nil
}

// Place returns the entry with this host's taps and bridges. Two hosts' spare.bridge are one
// network, whatever their names. Any other bridge keeps its name, so that no card gets into a
// foreign network. If the other host has no spare.bridge, a VM's only card counts as being on that
// network.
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
