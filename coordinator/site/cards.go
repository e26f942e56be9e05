package site

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/internal/util/lazyre"
)

// This file makes the pending settings that add a network card to a VM, or remove one. The
// parameter hosts has the VM's values on each of its hosts: see listOnHosts.
//
// A pending setting takes effect at the VM's next start. Settings address a card by its place in
// the list, as in networks[1].bridge. The tap is the card's device on the host, and tells the card
// from the others.

// addedTap matches the tap of an added network card. The name has a random part, so that it is not
// the name of an existing device on any host.
var addedTap = lazyre.New(`^card[a-z2-7]{6}$`)

// isAddedCard reports whether a setting names the tap of a card that addCard has made. identity is
// the setting's key, such as networks[1].tap, and tap is its value.
func isAddedCard(identity, tap string) bool {
	return strings.HasPrefix(identity, "networks[") && addedTap().MatchString(tap)
}

// countCommonCards returns the number of a VM's network cards, or an error if its hosts disagree.
func countCommonCards(vm string, hosts []values) (int, error) {
	count := func(v values) (n int) {
		for n = 1; v[fmt.Sprintf("networks[%d].tap", n)] != ""; n++ {
		}
		return n
	}
	if slices.ContainsFunc(hosts, func(v values) bool { return count(v) != count(hosts[0]) }) {
		return 0, fmt.Errorf("the hosts' files give %s different numbers of network cards: correct that first", vm)
	}
	return count(hosts[0]), checkNamed(vm)
}

// addCard adds a pending network card after the VM's other cards, and returns the keys that it has
// set. given has the card's keys that the user has chosen, such as bridge.
func (c *Change) addCard(vm string, given values, hosts []values) (keys []string, err error) {
	number, err := countCommonCards(vm, hosts)
	if err != nil {
		return nil, err
	}
	item := fmt.Sprintf("networks[%d]", number)
	switch {
	case number == config.MaxCards:
		return nil, fmt.Errorf("%s has %d network cards, which is the most that colod supports", vm, number)
	case c.listTargets(vm)[item+".tap"] == removedItem:
		return nil, fmt.Errorf("the removed card %d still has its place: first run colod set %s --restart, and then colod config save and colod reload on each host", number, vm)
	case given["tap"] != "":
		return nil, errors.New("colod chooses the tap of an added card")
	}
	card := values{
		"bridge": hosts[0]["network.bridge"], "model": hosts[0]["network.model"], "mac": hardware.MakeMAC().String(),
		"pci": findFreePlace(hosts[0]), "tap": "card" + strings.ToLower(rand.Text()[:6]),
	}
	// On the first card's bridge, a card without these two keys would reach more than the VM does.
	if bridge, isGiven := given["bridge"]; !isGiven || bridge == card["bridge"] {
		if vlan := hosts[0]["network.vlan"]; vlan != "" {
			card["vlan"] = vlan
		}
		if hosts[0]["network.isolated"] == "true" {
			card["isolated"] = "true"
		}
	}
	maps.Copy(card, given)
	for _, key := range sortKeys(card) {
		c.put(pending, vm, item+"."+key, card[key])
		keys = append(keys, item+"."+key)
	}
	return keys, nil
}

// findFreePlace returns a place on the PCI bus at which a card moves none of the VM's other
// devices.
func findFreePlace(entry values) string {
	// A place is a slot of the root bus, from 0x10 on. On a q35 machine it is a bus, from 1 on.
	format, n := "%02x.0", 0x10
	if strings.Contains(entry["vm.machine"], "q35") {
		format, n = "%02x:00.0", 1
	}
	for slices.Contains(slices.Collect(maps.Values(entry)), fmt.Sprintf(format, n)) {
		n++
	}
	return fmt.Sprintf(format, n)
}

// removeCard takes the last network card from a VM at its next start.
// It replaces hardware.LastCard by the card's number, so that a repeated request takes no other
// card.
func (c *Change) removeCard(vm string, card *int, hosts []values) ([]string, error) {
	count, err := countCommonCards(vm, hosts)
	if err == nil && *card == hardware.LastCard {
		*card = count - 1
	}
	number := *card
	switch {
	case err != nil:
		return nil, err
	case number < 0 || number >= count:
		return nil, fmt.Errorf("%s has no network card %d: it has %d, counted from 0", vm, number, count)
	case count == 1:
		return nil, fmt.Errorf("%s needs one network card. To cut it off, run colod set %[1]s bridge=%s", vm, hardware.TestBridge)
	case number < count-1:
		return nil, fmt.Errorf("only the last network card can be removed, which is card %d, because settings know a card by its place", count-1)
	}
	identity := fmt.Sprintf("networks[%d].tap", number)
	c.dropItem(pending, vm, identity)
	if _, isAdded := c.get(active, vm, identity); !isAdded && !c.isInFile(vm, identity) {
		return nil, nil // the card was only pending, so no removal is needed
	}
	c.put(pending, vm, identity, removedItem)
	return []string{identity}, nil
}
