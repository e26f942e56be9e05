package qmp

import (
	"slices"
	"strings"
)

// This file knows the sources of random numbers in a VM. They give the two copies different
// numbers, and output that depends on those numbers causes a checkpoint.

// EntropyDevice gives a VM random bytes from its host's kernel. The guest's kernel mixes them into
// its pool, so they make the two copies differ only when it reseeds, about once a minute. RDRAND
// can do so each time a program draws a number.
const EntropyDevice = "virtio-rng-pci"

// NoRDRAND are the flags of a CPU model that hide the instructions for random numbers.
const NoRDRAND = ",-rdrand,-rdseed"

// modelsWithoutRDRAND are QEMU's models of processors before Ivy Bridge and Zen, and its own
// generic ones (target/i386/cpu.c). Every later model has the instruction.
var modelsWithoutRDRAND = []string{
	"base", "qemu32", "qemu64", "kvm32", "kvm64", "486", "pentium", "pentium2", "pentium3", "n270", "coreduo", "core2duo", "Conroe",
	"Penryn", "Nehalem", "Westmere", "SandyBridge", "athlon", "phenom", "Opteron_G1", "Opteron_G2", "Opteron_G3", "Opteron_G4", "Opteron_G5",
}

// HasRDRAND reports whether a CPU model with its flags offers the instruction RDRAND.
func HasRDRAND(cpu string) bool {
	parts := strings.Split(cpu, ",")
	family, _, _ := strings.Cut(parts[0], "-") // Westmere-IBRS, Westmere-v2
	has := !slices.Contains(modelsWithoutRDRAND, family)
	for _, flag := range parts[1:] {
		if name, value, ok := strings.Cut(flag, "="); name == "rdrand" {
			has = !ok || slices.Contains([]string{"on", "yes", "true", "y"}, value)
		}
	}
	// QEMU applies +NAME after NAME=VALUE, and -NAME last.
	return (has || slices.Contains(parts, "+rdrand")) && !slices.Contains(parts, "-rdrand")
}

// HasEntropyDevice reports whether QEMU's arguments give the VM an EntropyDevice.
func HasEntropyDevice(args []string) bool {
	return hasDevice(args, []string{EntropyDevice, "virtio-rng", EntropyDevice + "-transitional", EntropyDevice + "-non-transitional"})
}
