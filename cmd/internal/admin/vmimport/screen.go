package vmimport

import (
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"colod/qmp"
	"colod/qmp/disk"
)

// This file decides whether an imported VM has a screen. Debian's GRUB draws on one without asking
// whether it exists. Under BIOS without a display device, that ends in a loop inside the firmware's
// system management mode (SMM), and the kernel never starts. So a VM only goes without a screen if
// it has booted on such a machine before.

// keepScreen gives the VM colod's screen in place of its source's display device.
func (m *Machine) keepScreen(model string) {
	if m.Screen = true; !slices.Contains([]string{"", "vga", "std"}, model) {
		m.differs("the screen has a VGA device in place of %s: colod vnc shows it", model)
	}
}

// replaceDisabledSMM gives a screen to a VM that has had neither a screen nor SMM.
func (m *Machine) replaceDisabledSMM() {
	if m.Screen = !m.UEFI; m.Screen {
		m.mayLackVGA = true
		m.differs("the VM gets a screen, which its boot loader may need: colod vnc shows it")
	}
}

// chooseDisplay gives the VM a display that is cheaper than VGA, unless it may need VGA. known are
// the machine types of this host's QEMU. Under BIOS, installers and old systems write their text
// straight into VGA's memory, and no other display would show it.
func (m *Machine) chooseDisplay(known []string) {
	hasBlankDisk := len(m.Disks) > 0 && m.Disks[0].part != nil && m.Disks[0].part.blank
	writesText := !m.UEFI && (hasBlankDisk || m.Bus == disk.IDE)
	if m.mayLackVGA && !m.Windows && !writesText {
		m.display = qmp.ChooseDisplay(m.Type, known)
	}
}

// readScreen reads the screen of a libvirt domain. libvirt adds a display device to a domain that
// has only graphics.
func (m *Machine) readScreen(d *libvirtxml.Domain) {
	switch videos := d.Devices.Videos; {
	case len(videos) > 0 && videos[0].Model.Type != "none":
		m.keepScreen(videos[0].Model.Type)
	case len(videos) == 0 && len(d.Devices.Graphics) > 0:
		m.keepScreen("")
	case d.Features != nil && d.Features.SMM != nil && d.Features.SMM.State == "off":
		m.replaceDisabledSMM()
	}
}

// readDisplay reads the type of Proxmox VE's key vga. Proxmox VE turns SMM off for a VM without a
// display device.
func (m *Machine) readDisplay(kind string) {
	if kind == "none" || strings.HasPrefix(kind, "serial") {
		m.replaceDisabledSMM()
		return
	}
	m.keepScreen(kind)
	m.differs("USB tablet and memory balloon are not carried over")
}
