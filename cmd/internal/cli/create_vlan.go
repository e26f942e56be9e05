package cli

import (
	"fmt"
	"strconv"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/site"
)

// formatVLANs returns the value of --vlan as a VM's entry has it, or "" for none.
func formatVLANs(word string) (string, error) {
	if word == "" || word == "none" {
		return "", nil
	}
	var all config.VLANs
	for item := range strings.SplitSeq(strings.Trim(word, "[]"), ",") {
		r, err := config.ParseVLAN(item)
		if err != nil {
			return "", fmt.Errorf("--vlan: %w", err)
		}
		all = append(all, r)
	}
	if _, err := strconv.Atoi(word); err == nil { // a lone number is the VLAN of untagged frames
		all[0].Untagged = true
	}
	return all.String(), nil
}

// requireVLAN refuses to leave the VLAN open on a bridge whose VMs have one. The new VM would join
// the bridge's default VLAN, which is often that of the hosts.
func requireVLAN(configFile, bridge string) error {
	cfg, err := site.LoadConfig(configFile)
	if err != nil {
		return err
	}
	for _, p := range cfg.Pairs {
		for _, card := range p.Cards() {
			if card.Bridge == bridge && len(card.VLAN) > 0 {
				return usageError(fmt.Errorf("the VM %s has VLAN %s on the bridge %s, so name the new VM's: --vlan NUMBER, or --vlan none for the bridge's default VLAN",
					p.Name, card.VLAN, bridge))
			}
		}
	}
	return nil
}
