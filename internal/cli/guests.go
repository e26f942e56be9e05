package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/qmp"
)

// guestFaults tells which guests this host's QEMU cannot make: it has its own lists of machine types and CPU models. Without QEMU it tells nothing.
func guestFaults(ctx context.Context) func(vm *config.VM) (key, what, cure string) {
	known := map[string][]*qmp.Abilities{}
	return func(vm *config.VM) (key, what, cure string) {
		all, ok := known[vm.QEMU]
		if !ok {
			all = qmp.HostAbilities(ctx, vm.QEMU)
			known[vm.QEMU] = all
		}
		if len(all) == 0 {
			return "", "", ""
		}
		machine, _, _ := strings.Cut(vm.Machine, ",")
		if !slices.ContainsFunc(all, func(a *qmp.Abilities) bool { return a.HasMachine(machine) }) {
			return "machine", fmt.Sprintf("this host's QEMU has no machine type %q", machine), "choose one that all nodes have: " + vm.QEMU + " -machine help"
		}
		model, _, _ := strings.Cut(vm.CPU, ",")
		if model != "host" && !slices.ContainsFunc(all, func(a *qmp.Abilities) bool { _, ok := a.Lacking(model); return ok }) {
			return "cpu", fmt.Sprintf("this host's QEMU has no CPU model %q", model), "choose one that all nodes have: " + vm.QEMU + " -cpu help"
		}
		return "", "", ""
	}
}
