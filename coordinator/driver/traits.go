package driver

import (
	"context"
	"fmt"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/internal/fallback"
	"colod/internal/hardware"
	"colod/qmp"
)

// This file handles the traits of a VM's machine (hardware.Traits): details that do not follow from
// the configuration alone, such as a network card's MTU. They are chosen when the VM boots, and its
// secondary must have the same. A fallback is a report that the VM runs in a slower or weaker way
// than usual (package fallback).

// chooseTraits returns the traits of a VM that boots now.
func (d *Driver) chooseTraits(cfg *config.Pair) hardware.Traits {
	traits := machine.ChooseTraits(cfg)
	if !machine.TakesAgentPort(cfg) {
		return traits
	}
	older := d.network.FindHostWithoutAgentPort(d.Config().Peers(d.host))
	if traits.AgentPort = older == ""; !traits.AgentPort {
		d.log.Info().Str("peer", older).Msg("the VM gets no port for the guest agent, because this other host has an older colod, or has not connected yet; colod reboot adds the port later")
	}
	return traits
}

// readTraits returns the traits of a running QEMU. h may be nil.
func readTraits(h *qemuHandle) hardware.Traits {
	if h == nil {
		return hardware.Traits{}
	}
	return h.Traits()
}

// reportTraits reports the fallbacks that follow from the traits of a running QEMU.
func reportTraits(ctx context.Context, cfg *config.Pair, h *qemuHandle) {
	traits := readTraits(h)
	switch display := qmp.ExplainCostlyDisplay(cfg.VM.Args, cfg.VM.Screen, h.Version()); {
	case h.processor.Accel != "kvm":
	case !traits.NoVAPIC && !cfg.VM.UEFI(): // only a BIOS runs kvmvapic's ROM
		fallback.DroppedMappings.Report(ctx, "it has the device kvmvapic")
	case display != "":
		fallback.DroppedMappings.Report(ctx, display)
	}
	for _, card := range cfg.Cards() {
		mac := card.HardwareAddr().String()
		if mtu := machine.FindMTU(card); mtu < hardware.UsualMTU && traits.MTUs[mac] == 0 {
			fallback.UntoldMTU.Report(ctx, fmt.Sprintf("its card %s needs an MTU of %d", mac, mtu))
		}
	}
}
