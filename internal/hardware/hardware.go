// Package hardware has those parts of a VM's virtual hardware that colod chooses when the VM boots,
// and that do not follow from its configuration alone. They are in QEMU's state, so every copy of
// the running VM must get the same parts.
package hardware

import (
	"slices"
	"strconv"
	"strings"

	"colod/internal/util/lazyre"
)

// UsualMTU is the MTU that a VM's operating system uses if its network card reports none.
const UsualMTU = 1500

// Traits are the parts of a VM's hardware that colod chooses. The zero value stands for QEMU's
// defaults. The JSON form is sent to other hosts, and stored with snapshots.
type Traits struct {
	// NoVAPIC leaves out kvmvapic, an aid for 32-bit Windows XP. Each load maps its ROM again
	// (QEMU, vapic_post_load), and KVM then drops all page mappings of the VM
	// (kvm_mmu_zap_all_fast).
	NoVAPIC bool `json:"no_vapic,omitempty"`
	// MTUs are the MTUs that virtio cards report to the VM's operating system, by MAC address in
	// lower case.
	MTUs map[string]uint16 `json:"mtus,omitempty"`
	// GenerationID replaces the VM generation ID in the administrator's arguments; "" leaves them
	// as they are.
	GenerationID string `json:"generation_id,omitempty"`
	// AgentPort gives the VM a port for the guest agent that its configuration does not ask for.
	AgentPort bool `json:"agent_port,omitempty"`
}

// AgentPortID ends the argument that makes the port of [Traits.AgentPort].
const AgentPortID = ",id=colod-agent-port"

// TellMTU lets the card with this address report its MTU to the VM's operating system.
func (t *Traits) TellMTU(mac string, mtu uint16) {
	if t.MTUs == nil {
		t.MTUs = map[string]uint16{}
	}
	t.MTUs[strings.ToLower(mac)] = mtu
}

// FormatCard returns the properties to append to the virtio card with this address.
func (t Traits) FormatCard(mac string) string {
	if mtu := t.MTUs[strings.ToLower(mac)]; mtu != 0 {
		return ",host_mtu=" + strconv.Itoa(int(mtu))
	}
	return ""
}

// FormatGlobals returns QEMU's arguments for a VM that is paused and loaded all the time. They go
// before later, the administrator's arguments, which can override them.
//
// QEMU takes each queue's ioeventfd out of KVM at a stop, and puts it back at the start
// (virtio_pci_vmstate_change). Each of these calls waits for a grace period of the kernel. The
// setting is not in the state, so it is no trait.
//
// Two alternatives were rejected. With disable-legacy=on, Windows would see new devices. With
// num-queues=1, each device would still cost its calls.
func (t Traits) FormatGlobals(later []string) (args []string) {
	if t.NoVAPIC {
		args = append(args, "-global", "apic-common.vapic=off")
	}
	kinds := []string{"net", "serial", "rng"}
	if !slices.ContainsFunc(later, usesIOThread().MatchString) { // such a device does not start without
		kinds = append(kinds, "blk", "scsi")
	}
	for _, kind := range kinds {
		args = append(args, "-global", "virtio-"+kind+"-pci.ioeventfd=off")
	}
	return args
}

// These read NAME=VALUE, and the JSON that libvirt writes.
var (
	usesIOThread = lazyre.New(`[,."]iothread(-vq-mapping)?("\s*:|=)|property=iothread`)
	setsVAPIC    = lazyre.New(`^(?:driver=)?[\w-]*apic[\w-]*(?:\.vapic|,property=vapic,value)=(\w+)$`)
	setsMAC      = lazyre.New(`[,"]mac(?:"\s*:\s*"|=)([[:xdigit:]:]{17})`)
	setsMTU      = lazyre.New(`[,"]host_mtu(?:"\s*:\s*|=)(\d+)`)
)

// ReadTraits finds the traits in the command line of a QEMU, whoever has started it.
func ReadTraits(args []string) (t Traits) {
	t.GenerationID, _ = FindGenerationID(args)
	for _, arg := range args {
		t.AgentPort = t.AgentPort || strings.HasSuffix(arg, AgentPortID)
		if m := setsVAPIC().FindStringSubmatch(arg); m != nil {
			t.NoVAPIC = slices.Contains([]string{"off", "no", "false", "n"}, m[1])
		}
		mac, mtu := setsMAC().FindStringSubmatch(arg), setsMTU().FindStringSubmatch(arg)
		if mac == nil || mtu == nil {
			continue
		}
		if n, err := strconv.ParseUint(mtu[1], 10, 16); err == nil && n != 0 {
			t.TellMTU(mac[1], uint16(n))
		}
	}
	return t
}
