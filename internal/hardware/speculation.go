package hardware

import (
	"slices"
	"strings"
)

// These flags of QEMU let a VM's kernel defend itself against speculation attacks, or tell it that
// a costly defence is not needed. Without pcid, for example, each system call empties the TLB while
// the kernel isolates its page tables. The sources are docs/system/cpu-models-x86.rst.inc and
// target/i386/cpu.c of QEMU.
var (
	controls = strings.Fields(`pcid invpcid spec-ctrl stibp ssbd md-clear flush-l1d bhi-ctrl
		ibpb ibrs amd-stibp amd-ssbd virt-ssbd amd-no-ssb`)
	// The bits of Intel's register IA32_ARCH_CAPABILITIES. KVM also emulates it on AMD's
	// processors, but QEMU 10.1 stops offering it there, so a VM would lose it with an upgrade.
	// fb-clear and taa-no are left out, because Linux reads neither with colod's models. Those have
	// no TSX, and are on no list of affected processors (arch/x86/kernel/cpu/common.c).
	intelCapabilities = strings.Fields(`arch-capabilities rdctl-no ibrs-all skip-l1dfl-vmentry ssb-no mds-no
		pschange-mc-no sbdr-ssdp-no fbsdp-no psdp-no bhi-no pbrsb-no gds-no rfds-no rfds-clear its-no`)
)

// IsSpeculationFlag reports whether a flag of QEMU's processors concerns speculation attacks.
func IsSpeculationFlag(name string) bool {
	return slices.Contains(controls, name) || slices.Contains(intelCapabilities, name)
}

// IsNeeded reports whether a VM that has a flag can only continue on a host that has it too. hasTSX
// says that the VM has transactional memory.
//
// fb-clear and rfds-clear tell the VM's kernel to clear the processor's buffers with an instruction
// that every processor has. Newer processors lack these flags because they are immune. KVM
// withholds taa-no where TSX is off (kvm_get_arch_capabilities), and that attack needs TSX.
func IsNeeded(flag string, hasTSX bool) bool {
	return flag != "fb-clear" && flag != "rfds-clear" && (flag != "taa-no" || hasTSX)
}

// PickSpeculationFlags returns those flags of a host's processor that a new VM should get. The
// argument has the properties of QEMU's processor model max.
func PickSpeculationFlags(properties map[string]any) []string {
	flags := slices.Clone(controls)
	if properties["vendor"] == "GenuineIntel" {
		flags = append(flags, intelCapabilities...)
	}
	return slices.DeleteFunc(flags, func(flag string) bool { return properties[flag] != true })
}

// IntersectFlags returns the flags against speculation attacks that each of the hosts has. The
// names come from other hosts and go into QEMU's command line, so unknown ones are left out.
func IntersectFlags(hosts [][]string) []string {
	if len(hosts) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Concat(controls, intelCapabilities), func(flag string) bool {
		return slices.ContainsFunc(hosts, func(has []string) bool { return !slices.Contains(has, flag) })
	})
}
