package configfile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/internal/admin/doctor"
	"colod/internal/admin/vmimport"
	"colod/qmp"
)

// NewHostChecks returns the checks of a configuration that depend on this host.
func NewHostChecks(ctx context.Context) *config.Host {
	return &config.Host{Bridge: doctor.CardFault, CDROM: checkCDROM, Guest: newGuestCheck(ctx)}
}

// checkCDROM returns why a guest cannot use the CD image at path, and how to fix that.
func checkCDROM(path string) (what, cure string) {
	e := new(qmp.HostFileError)
	if _, err := qmp.CDROMSize(path); errors.As(err, &e) {
		return e.What, e.Cure
	}
	if format := vmimport.ContainerOf(path); format != "" {
		return fmt.Sprintf("the CD image %s has the format %s, so the guest finds no files on it", path, format),
			fmt.Sprintf("convert it: qemu-img convert -f %s -O raw %s NEW.iso", format, path)
	}
	return "", ""
}

// newGuestCheck returns a check for machine types and CPU models that this host's QEMU lacks. It
// finds nothing if QEMU is not installed.
func newGuestCheck(ctx context.Context) func(vm *config.VM) (key, what, cure string) {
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
