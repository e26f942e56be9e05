package vmimport

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"colod/qmp/disk"
)

// This file looks into a VM's first disk for its firmware and for Windows, and gives Windows the
// devices for which it has drivers. A volume is an NTFS file system (ntfs.go). A packed disk cannot
// be read before it is unpacked (part.go).

// hyperV are the flags of a CPU model by which Windows knows that it runs in a VM. It then needs
// less time for its clock, timers, locks and interrupts. Only KVM has them. Each is in the state
// that a checkpoint carries, or the same on all hosts. hv_reenlightenment is not among them: QEMU
// refuses the state of a VM that uses it, unless both hosts' time stamp counters have one
// frequency.
const hyperV = ",hv_relaxed,hv_vapic,hv_spinlocks=0x1fff,hv_vpindex,hv_runtime,hv_time,hv_synic,hv_stimer,hv_frequencies,hv_tlbflush,hv_ipi"

// windowsGrace is how long Windows may take to shut itself down: it installs updates then.
const windowsGrace = "3m"

// windowsFiles is what the files of a disk say of its Windows.
type windowsFiles struct {
	found  bool
	locked bool     // a volume is encrypted
	disk   disk.Bus // of virtio for which it has a driver that starts with it; "" for none
	card   bool     // it has a driver for virtio's network card
	agent  bool     // QEMU's guest agent is installed
}

// findWindows looks for Windows in the volumes that begin at these bytes of a disk.
func findWindows(d io.ReaderAt, volumes []int64) (is windowsFiles) {
	for _, start := range volumes {
		v, err := openVolume(d, start)
		is.locked = is.locked || errors.Is(err, errLocked)
		if err != nil {
			continue
		}
		// Windows puts a driver there when it has found its device, and virt-v2v when it prepares a
		// VM for KVM.
		drivers := v.folder("windows", "system32", "drivers")
		if drivers == nil {
			continue
		}
		is.found = true
		switch {
		case v.holds(drivers, "vioscsi.sys"):
			is.disk = disk.SCSI
		case v.holds(drivers, "viostor.sys"):
			is.disk = disk.Virtio
		}
		// A driver for the card may come later: Windows takes it from its store, or from virt-v2v's
		// directory.
		is.card = v.holds(drivers, "netkvm.sys") || v.holds(v.folder("windows", "drivers", "virtio"), "netkvm.inf")
		for name := range v.folder("windows", "system32", "driverstore", "filerepository") {
			is.card = is.card || strings.HasPrefix(name, "netkvm.inf_")
		}
		is.agent = v.holds(v.folder("program files", "qemu-ga"), "qemu-ga.exe")
		return is
	}
	return is
}

// rejectHibernated refuses a Windows that would resume with the devices of its old machine. A fast
// startup hibernates at the shutdown, so this is asked just before the copy.
func (m *Machine) rejectHibernated(ctx context.Context) error {
	if !m.Windows || len(m.Disks) == 0 {
		return nil
	}
	r := m.Disks[0].image().reader(ctx, m.InUse)
	head := make([]byte, bootSectors*512)
	n, _ := r.ReadAt(head, 0) // the copy says why a disk cannot be read
	for _, start := range volumesOf(head[:n]) {
		if v, err := openVolume(r, start); err == nil && v.isHibernated() {
			return errors.New("the VM's Windows is hibernated, or was shut down for a fast startup, and cannot resume on other devices: " +
				"start it in its old hypervisor, run powercfg /h off, and shut it down")
		}
	}
	return nil
}

// lookInside finds out from the first disk what the VM needs, as far as its source does not say
// it.
func (m *Machine) lookInside(ctx context.Context) {
	if len(m.Disks) == 0 || !m.otherBoot && !m.onlyImage && !m.foreign && !m.Windows {
		return
	}
	var files windowsFiles
	if d := &m.Disks[0]; d.part != nil && d.part.packed && m.otherBoot {
		m.differs("the VM boots by BIOS, because its description names no firmware and its disk is packed: add --uefi if it needs UEFI")
	} else if d.part == nil || !d.part.packed {
		r := d.image().reader(ctx, m.InUse)
		head := make([]byte, bootSectors*512)
		n, _ := r.ReadAt(head, 0) // a small disk has fewer. One that cannot be read says nothing here: its copy says why.
		is := partitionsOf(head[:n])
		files = findWindows(r, volumesOf(head[:n]))
		if (is.windows || files.found) && !m.Windows && (m.onlyImage || m.foreign) {
			m.Windows, m.Local = true, true
		}
		if is.uefi && m.otherBoot && !m.UEFI {
			m.UEFI = true
			m.differs("the VM boots by UEFI, because its disk has a loader for that and none for BIOS (--uefi=false if this is wrong); %s",
				newVariables)
		}
	}
	if m.Windows {
		m.fitWindows(files)
	}
}

// fitWindows gives Windows the devices for which it has drivers.
func (m *Machine) fitWindows(has windowsFiles) {
	m.differs("the VM seems to be Windows, which nobody has tried with colod yet: docs/existing-vms.md, Windows")
	if has.locked {
		m.differs("a disk is encrypted by BitLocker: have its recovery key ready for the first start")
	}
	m.Agent = m.Agent || has.agent
	if m.proven == "" {
		m.proven = has.disk
	}
	switch {
	case m.proven != "":
		m.Bus = m.proven
	case len(m.Disks) > disk.MaxIDE:
		m.Bus = disk.SCSI
		m.differs("the VM does not boot yet: it has no driver for virtio's disks, and more than %d disks. Prepare it with virt-v2v", disk.MaxIDE)
	default:
		m.Bus = disk.IDE
		m.differs("the VM has no driver for virtio's disks, and gets slower ones (disk_bus: ide): install virtio-win in it, and change that")
	}
	if m.Bus == disk.IDE && strings.Contains(m.Type, "q35") {
		m.differs("machine type %s becomes pc, because the VM needs IDE", m.Type)
		m.Type = "pc"
		for i := range m.Cards {
			if strings.Contains(m.Cards[i].PCI, ":") { // behind a port that pc has not
				m.Cards[i].PCI = ""
			}
		}
	}
	if !slices.ContainsFunc(m.Cards, func(k Card) bool { return k.other }) {
		return
	}
	m.differs("Windows takes its network cards for new ones: set fixed addresses again")
	if has.card {
		return
	}
	m.differs("the VM has no driver for virtio's network cards, and gets slower ones (model: e1000e): install virtio-win in it, and change that")
	for i := range m.Cards {
		if m.Cards[i].other {
			m.Cards[i].Model = "e1000e"
		}
	}
}
