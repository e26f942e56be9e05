package config

import (
	"fmt"

	"colod/qmp"
)

// The processor instruction RDRAND gives the primary and the secondary different random numbers.
// Output that depends on them differs, and each difference costs a checkpoint. This file finds the
// VMs whose CPU model has that instruction.

// RandomNumberCosts lists the VMs whose processor makes the two copies draw different random
// numbers.
func (c *Config) RandomNumberCosts() []Problem {
	var all []Problem
	for i := range c.Pairs {
		p := &c.Pairs[i]
		if p.Mode == "epoch" || !qmp.HasRDRAND(p.VM.CPU) { // the mode epoch compares nothing
			continue
		}
		cure := fmt.Sprintf("shut the VM down, and write %q on all hosts", p.VM.CPU+qmp.NoRDRAND)
		if !qmp.HasEntropyDevice(p.VM.Args) {
			cure += fmt.Sprintf(", with \"-device\", %q in vm.args as its source of entropy", qmp.EntropyDevice)
		}
		all = append(all, Problem{
			File: c.File, Key: fmt.Sprintf("pairs[%d].vm.cpu", i), Cure: cure,
			What: fmt.Sprintf("%q has RDRAND, which gives each copy of %s other random numbers: with software that uses it for each number, such as BoringSSL, each TLS handshake costs about two checkpoints",
				p.VM.CPU, p.Name),
		})
	}
	return all
}
