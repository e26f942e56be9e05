package placement

import "slices"

// CPUs are the models that a guest gets if nobody chose one, the best first. The first has x86-64-v3, as features,
// because each named model with those has others that some hosts lack. Westmere and Nehalem have x86-64-v2.
// None has an instruction for random numbers, by which the two copies of a guest would differ.
var CPUs = []string{"Westmere,+avx,+avx2,+bmi1,+bmi2,+f16c,+fma,+abm,+movbe,+xsave,+xsaveopt", "Westmere", "Nehalem", OldCPU}

// OldCPU is what guests without a model got from earlier releases. Every host has it.
const OldCPU = "qemu64"

// ChooseCPU is the best model that all these nodes can give a guest. A node that has said nothing of itself is left out; one that
// says nothing of models is of an earlier release, and takes only the old one.
func ChooseCPU(nodes []Facts) string {
	for _, model := range CPUs {
		if !slices.ContainsFunc(nodes, func(f Facts) bool { return f.QEMU != "" && !slices.Contains(f.Guests, model) }) {
			return model
		}
	}
	return OldCPU
}
