package qmp

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"colod/internal/hardware"
	"colod/internal/sys/kvmprobe"
)

// Abilities are the machine types and CPU models that a QEMU on this host can give a VM.
type Abilities struct {
	Machines []string // machine types, and their aliases
	CPUs     []CPUModel
	// SpeculationFlags are the flags against speculation attacks that a VM can have here.
	SpeculationFlags []string
}

// CPUModel is one of QEMU's CPU models. A VM gets it without the features that the host lacks.
type CPUModel struct {
	Name  string
	Lacks []string
}

// HasMachine reports whether QEMU has a machine type of that name.
func (a *Abilities) HasMachine(name string) bool { return slices.Contains(a.Machines, name) }

// Lacking returns the features that a VM with this CPU model would not have; ok is false for a
// model that QEMU does not know.
func (a *Abilities) Lacking(model string) (features []string, ok bool) {
	i := slices.IndexFunc(a.CPUs, func(c CPUModel) bool { return c.Name == model })
	if i < 0 {
		return nil, false
	}
	return a.CPUs[i].Lacks, true
}

// FindAbilities asks QEMU for its abilities. QEMU knows them from its own list and, with KVM, from
// the host's processor.
func FindAbilities(ctx context.Context, binary string, accel Accel) (*Abilities, error) {
	fail := func(err error) (*Abilities, error) { return nil, fmt.Errorf("ask QEMU what it can run: %w", err) }
	path, err := lookBinary(binary)
	if err != nil {
		return fail(err)
	}
	dir, err := os.MkdirTemp("", "colod-cpu-")
	if err != nil {
		return fail(err)
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(ctx, defaultStartTimeout)
	defer cancel()
	q, err := startBare(ctx, path, dir, "-machine", "none,accel="+accel.String(), "-S")
	if err != nil {
		return fail(err)
	}
	defer q.end()
	library := q.mon.typed(ctx)
	machines, err := library.QueryMachines()
	if err != nil {
		return fail(err)
	}
	cpus, err := library.QueryCPUDefinitions()
	if err != nil {
		return fail(err)
	}
	var best struct {
		Model struct{ Props map[string]any }
	}
	expansion := map[string]any{"type": "full", "model": map[string]string{"name": "max"}}
	if err := q.mon.Run(ctx, "query-cpu-model-expansion", expansion, &best); err != nil {
		return fail(err)
	}
	a := &Abilities{SpeculationFlags: hardware.PickSpeculationFlags(best.Model.Props)}
	for _, m := range machines {
		a.Machines = append(a.Machines, m.Name)
		if m.Alias != nil {
			a.Machines = append(a.Machines, *m.Alias)
		}
	}
	for _, c := range cpus {
		a.CPUs = append(a.CPUs, CPUModel{c.Name, c.UnavailableFeatures})
	}
	return a, nil
}

// HostAbilities returns QEMU's abilities with each accelerator that works here: a VM may get any of
// these accelerators.
func HostAbilities(ctx context.Context, binary string) (all []*Abilities) {
	for _, accel := range []Accel{TCG, KVM} {
		if accel == KVM && kvmprobe.Check() != nil {
			continue
		}
		if a, err := FindAbilities(ctx, binary, accel); err == nil { // else no VM runs with it
			all = append(all, a)
		}
	}
	return all
}

// ListCPUModels are those of the named CPU models that a VM can have with all their features, whatever
// accelerator it gets. A name may add features that Haswell has, as in Westmere,+avx.
func ListCPUModels(all []*Abilities, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool {
		return slices.ContainsFunc(all, func(a *Abilities) bool {
			model, added, _ := strings.Cut(n, ",+")
			lacks, ok := a.Lacking(model)
			newer, isKnown := a.Lacking("Haswell-noTSX")
			return !ok || len(lacks) > 0 || added != "" && (!isKnown || slices.ContainsFunc(strings.Split(added, ",+"), func(f string) bool { return slices.Contains(newer, f) }))
		})
	})
}
