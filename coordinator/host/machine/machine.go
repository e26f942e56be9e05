// Package machine derives a virtual machine from a VM's configuration: QEMU's settings, the disks,
// the firmware, and the memory and processors. It also checks that two machines are alike: those of
// two hosts by a fingerprint, and that of a running VM which is to be adopted by a full comparison.
package machine

import (
	"slices"

	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/qmp"
)

// QEMUConfig translates a VM's configuration into that of its QEMU. dir is QEMU's run directory.
func QEMUConfig(p *config.Pair, dir string, accel qmp.Accel) qmp.QEMUConfig {
	env := make([]string, 0, len(p.VM.Env))
	for k, v := range p.VM.Env {
		env = append(env, k+"="+v)
	}
	slices.Sort(env)
	allocator := ""
	if p.VM.Allocator == "auto" {
		allocator = qmp.Jemalloc()
	}
	c := qmp.QEMUConfig{
		Allocator: allocator,
		Name:      p.Name, Binary: p.VM.QEMU, Accel: accel, Machine: p.VM.Machine, CPU: p.VM.CPU,
		Memory: int64(p.VM.Memory), SMP: p.VM.SMP, Kernel: p.VM.Kernel, Initrd: p.VM.Initrd, Append: p.VM.Append,
		Tunnels: p.VM.Tunnels, Agent: p.VM.OwnAgent(), CDROMs: p.CDROMs, BootCD: p.VM.BootCD, Screen: p.VM.Screen, Crashes: p.VM.RebootCrashed(), Env: env, Reach: p.VM.Reach, RunDir: dir,
	}
	c.Args = hardware.WithGenerationID(p.VM.Args, p.VM.Traits.GenerationID)
	setNICs(&c, p)
	return c
}

func setNICs(c *qmp.QEMUConfig, p *config.Pair) {
	c.Tap, c.MAC, c.NICPlace, c.NICModel = p.Network.Tap, p.Network.HardwareAddr().String(), p.Network.PCI, p.Network.Model
	c.Traits = p.VM.Traits
	for _, n := range p.Cards()[1:] {
		c.MoreNICs = append(c.MoreNICs, qmp.NIC{Tap: n.Tap, MAC: n.HardwareAddr().String(), Place: n.PCI, Model: n.Model})
	}
}
