package config

import (
	"cmp"
	"fmt"
	"slices"
)

// This file handles a VM's network cards. A VM has the key network for one card, or the list
// networks for several. A card's tap is QEMU's device on the host, and its uplink joins the tap to
// the bridge.

// MaxCards is how many network cards a VM may have.
const MaxCards = 8

// Cards returns the VM's network cards. The first card is also in p.Network.
func (p *Pair) Cards() []Network {
	if len(p.Networks) > 0 {
		return p.Networks
	}
	return []Network{p.Network}
}

// Bridges returns the bridges that the VM is on, each once.
func (p *Pair) Bridges() []string {
	var names []string
	for _, n := range p.Cards() {
		if !slices.Contains(names, n.Bridge) {
			names = append(names, n.Bridge)
		}
	}
	return names
}

// Card returns a copy of the VM's configuration that has only network card i, for code that works
// on one card.
func (p *Pair) Card(i int) *Pair {
	c := *p
	c.Network, c.Networks = p.Cards()[i], nil
	return &c
}

// completeCards fills in the values that follow from other keys. A list with one card becomes the
// same as the key network.
func (p *Pair) completeCards() {
	if len(p.Networks) == 0 {
		p.Network.complete(0)
		return
	}
	for i := range p.Networks {
		p.Networks[i].complete(i)
	}
	p.Network = p.Networks[0]
	if len(p.Networks) == 1 {
		p.Networks = nil
	}
}

func (n *Network) complete(number int) {
	n.Number = number
	n.Uplink = cmp.Or(n.Uplink, n.Tap+"up")
}

// CardKey returns the path of a network card's keys within the VM's entry.
func (p *Pair) CardKey(i int) string {
	if len(p.Networks) > 0 {
		return fmt.Sprintf("networks[%d]", i)
	}
	return "network"
}

// cards checks each network card by itself, and all of them against each other. devices and macs
// map the device names and MAC addresses in use, also by other VMs, to the keys that have them.
func (ck checker) cards(p *Pair, key string, devices, macs map[string]string) {
	list := key + ".networks"
	switch n := len(p.Networks); {
	case !ck.has(list):
	case ck.has(key + ".network"):
		ck.bad(list, "network is given too", "write the card of network as the first item of networks, and remove network")
	case n == 0:
		ck.bad(list, "the list is empty", "write one item per network card, with the keys of network")
	case n > MaxCards:
		ck.bad(list, fmt.Sprintf("%d network cards are listed", n), fmt.Sprintf("list at most %d", MaxCards))
	}
	var places []string
	for i, n := range p.Cards() {
		k := key + "." + p.CardKey(i)
		ck.network(p, &n, k, devices, macs)
		if n.PCI != "" && slices.Contains(places, n.PCI) {
			ck.bad(k+".pci", fmt.Sprintf("another network card is at %q already", n.PCI), "give each network card its own place")
		}
		places = append(places, n.PCI)
	}
}
