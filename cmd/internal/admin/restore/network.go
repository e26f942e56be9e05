package restore

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
	"colod/internal/exitcode"
	"colod/internal/hardware"
)

// This file chooses the bridges, taps and MAC addresses of a VM that is restored as a new VM, or
// cloned. The original is the VM of which the backup was made. If the original may still run, the
// new VM by default joins hardware.TestBridge, a bridge that leads nowhere.

// placeCards gives the network cards bridges and free taps of these hosts.
func (n *newVM) placeCards(cfg *config.Config) error {
	var taps []string
	for i := range cfg.Pairs {
		for _, card := range cfg.Pairs[i].Cards() {
			taps = append(taps, card.Tap)
		}
	}
	cards, bridges := n.vmConfig.Cards(), strings.Split(n.o.Bridge, ",")
	if n.o.Bridge != "" && len(bridges) != len(cards) {
		return exitcode.UsageError(fmt.Errorf("--bridge %s: the VM has %d network cards; name one bridge for each", n.o.Bridge, len(cards)))
	}
	isOriginalHere := findHolder(cfg, cards) != ""
	n.isBeside = isOriginalHere || n.siteHasOriginal()
	for i := range cards {
		card := &cards[i]
		if n.o.Bridge != "" {
			card.Bridge = bridges[i]
		} else if n.isBeside || n.isRenamed() || card.Bridge == hardware.TestBridge {
			card.Bridge = hardware.TestBridge
		} else if _, err := net.InterfaceByName(card.Bridge); err != nil && len(cards) == 1 && cfg.Spare.Bridge != "" && cfg.Spare.Bridge != card.Bridge {
			n.note("this host has no bridge %s: the VM joins %s; --bridge names another one", card.Bridge, cfg.Spare.Bridge)
			card.Bridge = cfg.Spare.Bridge
		}
		if card.Bridge == hardware.TestBridge {
			card.VLAN = nil
		}
		for free := 0; ; free++ {
			if card.Tap, card.Uplink = fmt.Sprint("vm", free), ""; !slices.Contains(taps, card.Tap) {
				break
			}
		}
		taps = append(taps, card.Tap)
	}
	if n.isBeside || findHolder(cfg, cards) != "" {
		n.whyNewMACs = explainNewMACs(cfg, cards, isOriginalHere)
	}
	if n.whyNewMACs != "" || n.isClone {
		for i := range cards {
			cards[i].MAC = hardware.MakeMAC().String()
		}
	}
	n.vmConfig.Network = cards[0]
	return nil
}

// findHolder returns the VM of this host with which one of the cards would share its MAC address,
// or "".
func findHolder(cfg *config.Config, cards []config.Network) string {
	scope := func(c config.Network) string { return hardware.ScopeMAC(c.Bridge, c.HardwareAddr()) }
	for i := range cfg.Pairs {
		for _, theirs := range cfg.Pairs[i].Cards() {
			if slices.ContainsFunc(cards, func(c config.Network) bool { return scope(c) == scope(theirs) }) {
				return cfg.Pairs[i].Name
			}
		}
	}
	return ""
}

// isRenamed reports whether the backup is of a VM with another name. That VM may still run, also at
// a site of which these hosts know nothing.
func (r *Job) isRenamed() bool { return r.Backup.VM != "" && r.Backup.VM != r.VM }

// siteHasOriginal reports whether any host has the backup's VM under another name than the restored
// one.
func (n *newVM) siteHasOriginal() bool {
	return n.isRenamed() && slices.ContainsFunc(n.hosts.VMs, func(p registry.Pair) bool {
		return p.Name == n.Backup.VM && p.Record.Exists() && !pair.IsDeleted(p.Record)
	})
}

func isCutOff(cards []config.Network) bool {
	return !slices.ContainsFunc(cards, func(c config.Network) bool { return c.Bridge != hardware.TestBridge })
}

// explainNewMACs says why a VM beside its original cannot keep its MAC addresses, or returns "".
// Many systems bind their network settings to them. They are kept only where they cannot meet the
// original's: a host that has both VMs also refuses to move the copy to another bridge with them.
func explainNewMACs(cfg *config.Config, cards []config.Network, isOriginalHere bool) string {
	switch holder := findHolder(cfg, cards); {
	case !isCutOff(cards):
		return "the original exists"
	case holder != "":
		return "VM " + holder + " has the original's on that bridge"
	case !isOriginalHere:
		return "no VM of this host has the backup's; to keep them, restore it on a host of the original"
	}
	return ""
}

// explainNetwork is the part of the plan about the network cards.
func (n *newVM) explainNetwork() string {
	var text string
	switch {
	case n.whyNewMACs != "":
		text = "The VM gets new MAC addresses, because " + n.whyNewMACs + ". A system that binds its network settings to a MAC address then has no network.\n"
	case n.isBeside || isCutOff(n.vmConfig.Cards()):
		text = "The VM keeps its MAC addresses, so its network settings work as in the original.\n"
	default:
		return "The VM has its old MAC address: make sure that it no longer runs anywhere else.\n"
	}
	if !isCutOff(n.vmConfig.Cards()) {
		return text + "Its disks have any fixed IP address of the original, so its bridge must not lead to the original's network.\n"
	}
	return text + fmt.Sprintf("It is on the bridge %s, which leads nowhere, so that it cannot disturb the original. Use colod console %s, "+
		"or log in as \"Beside the original\" in docs/backups.md shows. --bridge names another bridge.\n", hardware.TestBridge, n.VM)
}
