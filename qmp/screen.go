package qmp

import (
	"fmt"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file gives a VM a screen that VNC viewers can reach, and chooses its display device. The
// device matters because some devices slow the secondary down at each load of a checkpoint.
//
// A new VM has a screen, because Debian's GRUB hangs under BIOS without one. smm=off lets it boot
// too, but only a screen shows a boot that hangs.

// displays are QEMU's devices with a screen.
var displays = lazyre.New(`^(VGA|.*-vga|.*-vga-.*|virtio-gpu.*|ramfb|bochs-display|ati-vga|qxl)$`)

// screenArgs come last, so that no other device gets another place on the bus by them.
func (c *QEMUConfig) screenArgs() []string {
	if !c.Screen {
		return nil
	}
	// Many viewers may connect at once, even if one asks for exclusive access.
	a := []string{"-vnc", "unix:" + c.socket(FileScreen) + ",share=ignore"}
	return append(a, ScreenDevice(c.Args)...)
}

// The display devices of new VMs. Unlike VGA, neither has a window of video memory at 0xa0000, which
// each load of a graphics mode maps again (QEMU, vga_common_post_load). That deletes a memory slot,
// and KVM then drops all page mappings of the VM.
const (
	// BochsDisplay is a PCI card, for which Linux has a driver. QEMU 11 resets a secondary before
	// each load, which deletes the slot of the card's memory.
	BochsDisplay = "bochs-display"
	// RAMDisplay shows a part of the VM's own memory, in the mode that the firmware or the boot
	// loader has set. Its state is in a checkpoint only from machine type 8.2 on.
	RAMDisplay = "ramfb"
)

// ChooseDisplay returns the display device for a new VM with this machine type. known are the
// machine types of the VM's QEMU.
func ChooseDisplay(machine string, known []string) string {
	isQEMU11 := slices.ContainsFunc(known, func(m string) bool { return readMachineVersion(m).Major >= 11 })
	if v := readMachineVersion(machine); isQEMU11 && (v.Major == 0 || !v.Less(8, 2, 0)) {
		return RAMDisplay
	}
	return BochsDisplay
}

// readMachineVersion returns 7.2 for pc-q35-7.2, and the zero value for a type without a version.
func readMachineVersion(machine string) (v Version) {
	if _, err := fmt.Sscanf(machine[strings.LastIndexByte(machine, '-')+1:], "%d.%d", &v.Major, &v.Minor); err != nil {
		return Version{}
	}
	return v
}

// ExplainCostlyDisplay returns why a VM's display makes KVM drop the secondary's page mappings in
// each checkpoint, or "". args are the administrator's arguments, and screen is [QEMUConfig.Screen].
func ExplainCostlyDisplay(args []string, screen bool, qemu Version) string {
	if screen {
		args = slices.Concat(args, ScreenDevice(args))
	}
	at := slices.Index(args, "-vga") + 1
	hasOption := at > 0 && at < len(args) && args[at] != "none"
	switch {
	case hasOption || hasDevice(args, []string{"VGA", "isa-vga", "cirrus-vga", "isa-cirrus-vga", "qxl-vga", "ati-vga", "virtio-vga", "virtio-vga-gl", "vmware-svga"}):
		return "it has a VGA display"
	case !qemu.Less(11, 0, 0) && hasDevice(args, []string{BochsDisplay, "secondary-vga", "qxl"}):
		return "QEMU 11 resets its display before each load"
	}
	return ""
}

// ScreenDevice is the device of a VM with a screen, unless QEMU's other arguments make one. The
// entry of a new VM names its display in those arguments, so that no other VM changes.
func ScreenDevice(args []string) []string {
	if hasDisplay(args) {
		return nil
	}
	return []string{"-device", "VGA"}
}

// hasDisplay reports whether QEMU's arguments make a device with a screen.
func hasDisplay(args []string) bool {
	for i, opt := range args {
		if i+1 == len(args) {
			break
		}
		kind, _, _ := strings.Cut(args[i+1], ",")
		switch strings.TrimLeft(opt, "-") {
		case "vga":
			if kind != "none" {
				return true
			}
		case "device":
			if displays().MatchString(strings.TrimPrefix(kind, "driver=")) {
				return true
			}
		}
	}
	return false
}
