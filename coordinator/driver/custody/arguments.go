package custody

import (
	"fmt"
	"slices"

	"colod/coordinator/host/machine"
	"colod/qmp"
)

// arguments returns the command line with which another program has to start QEMU so that colod can
// adopt it. The QEMU's own sockets and devices appear as placeholders, such as TAP.
func (c *Custody) arguments() []string {
	vm := &machine.WithSize(c.VMConfig, c.Size()).VM
	// Without firmware the secondary cannot be launched, and that launch reports the error.
	firmware, _ := machine.FindFirmware(c.VMConfig, c.StateDir)
	if firmware != nil {
		firmware.Variables = machine.Variables(c.VMConfig, c.StateDir)
	}
	cpu := vm.CPU
	if vm.Accel != "tcg" {
		cpu = qmp.SteadyCPU(cpu)
	}
	a := []string{"-nodefaults", "-machine", vm.Machine + firmware.Machine(), "-cpu", cpu, "-m", fmt.Sprintf("size=%dM", int64(vm.Memory)>>20), "-smp", fmt.Sprint(vm.SMP),
		"-serial", "CHARDEV", "-qmp", "unix:SOCKET,server=on,wait=off"}
	a = append(a, firmware.Args(false)...)
	a = append(a, qmp.SleepArgs(vm.Machine)...)
	nics := *c.VMConfig
	nics.VM.Traits = machine.ChooseTraits(c.VMConfig)
	a = append(a, nics.VM.Traits.FormatGlobals(vm.Args)...)
	nics.Network.Tap = "TAP"
	nics.Networks = slices.Clone(nics.Networks)
	for i := range nics.Networks {
		nics.Networks[i].Tap = fmt.Sprintf("TAP%d", i)
	}
	a = append(a, machine.NICArgs(&nics)...)
	if vm.OwnAgent() {
		a = append(a, qmp.AgentArgs("SOCKET")...)
	}
	for _, o := range [][2]string{{"-kernel", vm.Kernel}, {"-initrd", vm.Initrd}, {"-append", vm.Append}} {
		if o[1] != "" {
			a = append(a, o[0], o[1])
		}
	}
	if l := c.Disks(); l != nil {
		a = append(a, l.Args(false)...)
	}
	a = append(a, vm.Args...)
	a = append(a, qmp.CDROMArgs(c.VMConfig.CDROMs)...)
	if vm.Screen {
		a = append(a, qmp.ScreenDevice(vm.Args)...)
	}
	if vm.RebootCrashed() {
		a = append(a, qmp.CrashArgs(vm.Args)...)
	}
	return a
}
