package doctor

import (
	"context"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/internal/sys/kvmprobe"
	"colod/qmp"
)

// machines checks that this host's QEMU knows the VMs' machine types and CPU models. It also notes
// the features of a model that this host's processor lacks.
func machines(ctx context.Context, add adder, c *config.Config) {
	kvm := kvmprobe.Check() == nil
	type key struct {
		binary string
		accel  qmp.Accel
	}
	known := map[key]*qmp.Abilities{}
	for i := range c.Pairs {
		p := &c.Pairs[i]
		k := key{p.VM.QEMU, qmp.TCG}
		if kvm && p.VM.Accel != "tcg" {
			k.accel = qmp.KVM
		}
		a, asked := known[k]
		if !asked {
			a, _ = qmp.FindAbilities(ctx, k.binary, k.accel) // a QEMU that does not run is a finding of its own
			known[k] = a
		}
		if a != nil {
			checkMachine(add, p, a, k.accel == qmp.KVM)
		}
	}
}

func checkMachine(add adder, p *config.Pair, a *qmp.Abilities, kvm bool) {
	const all = "colod host list --json shows what each host has"
	if kind, _ := hardware.SplitMachine(p.VM.Machine); kind != "" && !a.HasMachine(kind) {
		add("machine", Bad, "set vm.machine to a type that QEMU has on all hosts; "+all, "VM %s: QEMU here has no machine type %q", p.Name, kind)
	}
	model, _, _ := strings.Cut(p.VM.CPU, ",")
	if model == "" {
		return // colod takes a model that all hosts have
	}
	lacks, ok := a.Lacking(model)
	// Of models with AMD's virtualisation a VM on Intel's processors misses only that, and the
	// other way round: no VM gets either feature.
	lacks = slices.DeleteFunc(slices.Clone(lacks), func(f string) bool { return f == "svm" || f == "vmx" })
	switch {
	case !ok:
		add("machine", Bad, "leave vm.cpu out, or set it to a model that QEMU has on all hosts; "+all, "VM %s: QEMU here has no CPU model %q", p.Name, model)
	case kvm && len(lacks) > 0:
		add("machine", Note, "leave vm.cpu out, or set it to a model that all hosts can give a VM",
			"VM %s: this host's processor cannot give a VM all of %s. It lacks %s. A program that uses them ends when the VM continues here", p.Name, model, strings.Join(lacks, ", "))
	}
}
