package guestnet

import "slices"

// Closed reports whether no card has an open path.
//
// Deprecated: Use [Network.Device] of [Cards.Each].
func (c *Cards) Closed() bool {
	return !slices.ContainsFunc(c.Each(), func(card *Network) bool { return card.Device() != "" })
}

// OnAny reports whether any card uses the tap that has its index in taps.
//
// Deprecated: Use [Network.Device] of [Cards.Each].
func (c *Cards) OnAny(taps []string) bool {
	for i, card := range c.Each() {
		if i < len(taps) && card.Device() == taps[i] {
			return true
		}
	}
	return false
}

// Only returns the VM's network card, or nil if it has several.
//
// Deprecated: Use [Cards.Each].
func (c *Cards) Only() *Network {
	if cards := c.Each(); len(cards) == 1 {
		return cards[0]
	}
	return nil
}
