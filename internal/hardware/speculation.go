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
	intelCapabilities = strings.Fields(`arch-capabilities rdctl-no ibrs-all skip-l1dfl-vmentry ssb-no mds-no
		pschange-mc-no taa-no sbdr-ssdp-no fbsdp-no psdp-no fb-clear bhi-no pbrsb-no gds-no rfds-no rfds-clear its-no`)
)

// IsSpeculationFlag reports whether a flag of QEMU's processors concerns speculation attacks.
func IsSpeculationFlag(name string) bool {
	return slices.Contains(controls, name) || slices.Contains(intelCapabilities, name)
}

// PickSpeculationFlags returns those of a host's flags that a new VM should get. The argument has
// the properties of QEMU's processor model max.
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
