package qmp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file chooses the flags of the VM's CPU model, and asks a running QEMU which processor its VM
// has.

// counterFlags let a VM run its timers (tsc-deadline) or its clock (invtsc) by the processor's time
// stamp counter. With KVM the secondary has a counter of its own, which no checkpoint corrects:
// each checkpoint writes the primary's value, and KVM takes a write that is within a second of what
// it expects for an attempt to make the counters of all virtual CPUs equal, and ignores the value.
// So the two counters drift apart with their hosts' clocks, and a timer that is pending at a
// takeover would be late by the difference. Without the flags a VM uses the interrupt controller's
// own countdown and kvm-clock, which each checkpoint sets right.
var counterFlags = []string{"tsc-deadline", "invtsc"}

// SteadyCPU returns the CPU model for a VM with KVM, with counterFlags turned off, whether the
// model or its flags have turned them on.
func SteadyCPU(model string) string {
	parts := strings.Split(model, ",")
	parts = slices.DeleteFunc(parts, func(p string) bool { return slices.Contains(counterFlags, flagName(p)) })
	for _, f := range counterFlags {
		parts = append(parts, f+"=off")
	}
	return strings.Join(parts, ",")
}

// flagName is the feature that a part of a CPU model switches: +NAME, -NAME, NAME or NAME=VALUE,
// where _ stands for - as well.
func flagName(part string) string {
	name, _, _ := strings.Cut(strings.TrimLeft(part, "+-"), "=")
	return strings.ReplaceAll(name, "_", "-")
}

// cpu is QEMU's argument -cpu. Both hosts have the same accelerator and configuration, and so the
// same processor.
func (c *QEMUConfig) cpu() string {
	switch {
	case c.SameCPU:
		return c.CPU
	case c.Accel == KVM:
		return SteadyCPU(c.CPU)
	}
	return WithoutHyperV(c.CPU)
}

// WithoutHyperV is the CPU model without the interfaces of Hyper-V, which are for Windows, and
// which only KVM has.
func WithoutHyperV(model string) string {
	parts := strings.Split(model, ",")
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return strings.HasPrefix(flagName(p), "hv-") }), ",")
}

// Processor describes the processor of a running VM. The secondary needs the same one.
type Processor struct {
	Accel string // kvm or tcg
	CPU   string // model with its flags, as QEMU was given it; "" if it was given none
	// Counter says that the VM may run its timers by the time stamp counter, see counterFlags.
	Counter bool
	Vendor  string // such as GenuineIntel
	Lacks   string // features of the model that the host cannot give, as in "avx2, bmi1"
	HasTSX  bool   // the VM has transactional memory
}

// UsesKVM reports whether QEMU runs its VM with KVM. query-accelerators came with QEMU 10.2, and
// query-kvm is deprecated since QEMU 11.
func (m *Monitor) UsesKVM(ctx context.Context) (bool, error) {
	if m.Version().Less(10, 2, 0) {
		var kvm struct{ Enabled bool }
		err := m.Run(ctx, "query-kvm", nil, &kvm)
		return kvm.Enabled, err
	}
	var accelerators struct{ Enabled string }
	err := m.Run(ctx, "query-accelerators", nil, &accelerators)
	return accelerators.Enabled == KVM.String(), err
}

// Processor asks QEMU for the VM's processor.
func (v *QEMU) Processor(ctx context.Context) (Processor, error) {
	fail := func(err error) (Processor, error) { return Processor{}, fmt.Errorf("ask for the processor: %w", err) }
	p := Processor{Accel: TCG.String(), CPU: cpuArgument(v.reg.Args)}
	usesKVM, err := v.mon.UsesKVM(ctx)
	if err != nil {
		return fail(err)
	}
	var cpus []struct {
		Path string `json:"qom-path"`
	}
	if err := v.mon.Run(ctx, "query-cpus-fast", nil, &cpus); err != nil {
		return fail(err)
	}
	if len(cpus) == 0 {
		return fail(errors.New("QEMU names none"))
	}
	var lacks []string
	for name, to := range map[string]any{"vendor": &p.Vendor, "unavailable-features": &lacks, "rtm": &p.HasTSX} {
		if err := v.mon.Run(ctx, "qom-get", map[string]string{"path": cpus[0].Path, "property": name}, to); err != nil {
			return fail(err)
		}
	}
	// qemu64 has AMD's virtualisation, which no protected VM can use.
	lacks = slices.DeleteFunc(lacks, func(f string) bool { return f == "" || f == "svm" || strings.HasPrefix(f, "vmx") })
	if p.Lacks = strings.Join(lacks, ", "); !usesKVM {
		return p, nil
	}
	p.Accel = KVM.String()
	for _, f := range counterFlags {
		var on bool
		if err := v.mon.Run(ctx, "qom-get", map[string]string{"path": cpus[0].Path, "property": f}, &on); err != nil {
			return fail(err)
		}
		p.Counter = p.Counter || on
	}
	return p, nil
}

// cpuArgument is the value of the last -cpu on a command line, which is the one that QEMU takes.
func cpuArgument(args []string) string {
	for i := len(args) - 2; i > 0; i-- {
		if args[i] == "-cpu" || args[i] == "--cpu" {
			return args[i+1]
		}
	}
	return ""
}
