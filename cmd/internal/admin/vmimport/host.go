package vmimport

import (
	"context"
	"slices"
	"strings"

	"colod/coordinator/site/placement"
	"colod/qmp"
)

// This file fits an imported VM to the machine types and CPU models of this host's QEMU. The source
// is the VM as its old hypervisor describes it, and differs adds a warning for the user
// (machine.go).

// Host returns the CPU models that a VM can have on this host.
func Host(ctx context.Context) placement.Facts {
	return placement.Facts{QEMU: "here", Guests: qmp.ListCPUModels(qmp.HostAbilities(ctx, "qemu-system-x86_64"), placement.CPUs)}
}

// FitHost gives the VM another machine type or CPU model if this host's QEMU does not have that
// of the source, as of a newer release. It also chooses the display.
func (m *Machine) FitHost(ctx context.Context) {
	m.fitCPU(ctx)
	m.fitType(ctx)
	var known []string
	if m.mayLackVGA {
		for _, a := range qmp.HostAbilities(ctx, "qemu-system-x86_64") {
			known = a.Machines
		}
	}
	m.chooseDisplay(known)
}

func (m *Machine) fitType(ctx context.Context) {
	kind, _, versioned := strings.Cut(strings.TrimPrefix(m.Type, "pc-"), "-")
	if !versioned {
		return
	}
	all := qmp.HostAbilities(ctx, "qemu-system-x86_64")
	if !slices.ContainsFunc(all, func(a *qmp.Abilities) bool { return !a.HasMachine(m.Type) }) {
		return
	}
	had := m.Type
	if m.Type = "pc"; kind == "q35" {
		m.Type = kind
	}
	m.differs("machine type %s is not in this host's QEMU, whose release is older or much newer: the VM gets %s", had, m.Type)
}

// fitCPU leaves the choice of the CPU model to colod if this host's QEMU does not know that of the
// source.
func (m *Machine) fitCPU(ctx context.Context) {
	if m.CPU == "" {
		return
	}
	for _, a := range qmp.HostAbilities(ctx, "qemu-system-x86_64") {
		model, _, _ := strings.Cut(m.CPU, ",")
		if _, ok := a.Lacking(model); !ok {
			m.differs("cpu model %s is not in this host's QEMU: the VM gets one that both hosts have", m.CPU)
			m.CPU = ""
			return
		}
	}
}
