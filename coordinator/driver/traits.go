package driver

import (
	"context"
	"fmt"
	"slices"

	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/placement"
	"colod/coordinator/session"
	"colod/internal/fallback"
	"colod/internal/hardware"
)

// This file handles the traits of a VM's machine (hardware.Traits): details that earlier releases
// of colod did not set, such as a network card's MTU. They are chosen when the VM boots, and its
// secondary must have the same.

// readTraits returns the traits of a running QEMU. h may be nil.
func readTraits(h *qemuHandle) hardware.Traits {
	if h == nil {
		return hardware.Traits{}
	}
	return h.Traits()
}

// chooseTraits returns the traits for a VM that boots now. If one of its hosts has an earlier
// release, the VM gets no traits, so that this host can run its secondary.
func chooseTraits(cfg *config.Pair, network Network) hardware.Traits {
	for _, n := range cfg.Nodes {
		// A host that has not described itself yet offers nothing.
		// So OffersDifferences serves as the sign that a host has described itself.
		if network.Offers(n.Name, session.OffersDifferences) && !network.Offers(n.Name, hardware.Offer) {
			return hardware.Traits{}
		}
	}
	return guest.ChooseTraits(cfg)
}

// dropOlderHosts moves those hosts from all into refused whose secondary could not load the VM's
// state. Only the MTU matters. A QEMU with the device kvmvapic loads a state that lacks the device,
// but a network card must have the features that the guest uses.
func dropOlderHosts(t hardware.Traits, all []placement.Facts, network Network, refused map[string]string) []placement.Facts {
	return slices.DeleteFunc(all, func(f placement.Facts) bool {
		if len(t.MTUs) == 0 || f.Starting || network.Offers(f.Name, hardware.Offer) {
			return false
		}
		refused[f.Name] = "its colod cannot copy a VM whose card has an MTU: upgrade colod there, or run colod reboot for the VM"
		return true
	})
}

// reportTraits reports the fallbacks that follow from the traits of a running QEMU.
func reportTraits(ctx context.Context, cfg *config.Pair, h *qemuHandle) {
	traits := readTraits(h)
	switch {
	case h.processor.Accel != "kvm":
	case !traits.NoVAPIC && !cfg.VM.UEFI(): // only a BIOS runs kvmvapic's ROM
		fallback.DroppedMappings.Report(ctx, "it has the device kvmvapic")
	case cfg.VM.Screen && !h.Version().Less(11, 0, 0):
		fallback.DroppedMappings.Report(ctx, "QEMU 11 resets its screen before each load")
	}
	for _, card := range cfg.Cards() {
		mac := card.HardwareAddr().String()
		if mtu := guest.FindMTU(card); mtu < hardware.UsualMTU && traits.MTUs[mac] == 0 {
			fallback.UntoldMTU.Report(ctx, fmt.Sprintf("its card %s needs an MTU of %d", mac, mtu))
		}
	}
}
