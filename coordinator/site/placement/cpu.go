package placement

import "slices"

// This file chooses the CPU model of a new VM. The VM can move only between hosts that all offer
// its model. Each host publishes the models that it can offer in Facts.Guests.

// CPUs are the models that a VM gets if nobody chose one, the best first. The first has the
// features of x86-64-v3. They are listed one by one, because each named model with them has further
// features that some hosts lack. Westmere and Nehalem have x86-64-v2. No model has an instruction
// for random numbers, which would make the two copies of a VM differ.
var CPUs = []string{"Westmere,+avx,+avx2,+bmi1,+bmi2,+f16c,+fma,+abm,+movbe,+xsave,+xsaveopt", "Westmere", "Nehalem", OldCPU}

// OldCPU is the model of a VM whose entry names none. Every host has it.
const OldCPU = "qemu64"

// ChooseCPU returns the best model that all these hosts can give a VM. A host that has published no
// facts is left out. A host that names no models takes only OldCPU.
func ChooseCPU(hosts []Facts) string {
	for _, model := range CPUs {
		if !slices.ContainsFunc(hosts, func(f Facts) bool { return f.QEMU != "" && !slices.Contains(f.Guests, model) }) {
			return model
		}
	}
	return OldCPU
}
