package machine

import (
	"cmp"
	"net"

	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/qmp"
)

// This file chooses a VM's traits, which are details of its virtual hardware that are no keys of
// the configuration. They are fixed when the VM boots, and each secondary gets the same traits.

// ChooseTraits returns the hardware traits of a VM that boots on this host now. The usual MTU of
// 1500 is not advertised to the VM, because Linux would refuse to raise it later. Nor is a bridge's
// larger MTU, because it says nothing about the VM's neighbours.
func ChooseTraits(p *config.Pair) hardware.Traits {
	t := hardware.Traits{NoVAPIC: true}
	for _, card := range p.Cards() {
		// Only a virtio card can advertise an MTU to the VM.
		if mtu := min(FindMTU(card), cmp.Or(card.MTU, hardware.UsualMTU)); mtu != hardware.UsualMTU && card.Model != "e1000e" {
			t.TellMTU(card.HardwareAddr().String(), uint16(mtu))
		}
	}
	return t
}

// TakesAgentPort reports whether a VM can get a port for the guest agent that its configuration
// does not ask for.
func TakesAgentPort(p *config.Pair) bool {
	c := qmp.QEMUConfig{Binary: p.VM.QEMU, Args: p.VM.Args, Tunnels: true} // Tunnels: QEMU is not asked
	setNICs(&c, p)
	return p.VM.Agent == "" && c.HasRoomForAgent()
}

// FindMTU returns the MTU of a card on this host: that of its bridge, unless a smaller one is
// configured.
func FindMTU(card config.Network) int {
	most := cmp.Or(card.MTU, hardware.UsualMTU)
	if bridge, err := net.InterfaceByName(card.Bridge); err == nil {
		most = bridge.MTU
	}
	return min(cmp.Or(card.MTU, most), most, config.MaxMTU)
}
