package vmimport

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"colod/internal/hardware"
	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
	"colod/qmp/agent"
	"colod/qmp/disk"
)

// FromDomain reads a libvirt domain (virsh dumpxml). What colod cannot protect is an error that
// names the element and what to do; what differs is listed in Machine.Differs.
// The library libvirtxml parses the domain, because it needs no cgo.
func FromDomain(text []byte) (*Machine, error) {
	text, err := usertext.Decode(text)
	if text == nil {
		return nil, fmt.Errorf("this is no libvirt domain: %w", err)
	}
	d := &libvirtxml.Domain{}
	// The declaration may name the encoding that the text had.
	plain := declaration().ReplaceAllString(string(text), "")
	if err := d.Unmarshal(plain); err != nil {
		if syntax, ok := errors.AsType[*xml.SyntaxError](err); ok {
			return nil, fmt.Errorf("this is no libvirt domain: line %d: %s; write one with virsh dumpxml NAME, or import the disk image", syntax.Line, syntax.Msg)
		}
		switch rootElement(text) {
		case "Envelope":
			return nil, errors.New("this is the description of an appliance, whose disks are next to it: name its file (colod import web1.ovf)")
		case "VirtualBox":
			return nil, errors.New("this is a VM of VirtualBox: export it as an appliance there (VBoxManage export NAME -o NAME.ova), or import the disk image")
		}
		return nil, fmt.Errorf("this is no libvirt domain: %w; write one with virsh dumpxml NAME, or import the disk image", err)
	}
	if bytes.Count(text, []byte("</domain>")) > 1 {
		return nil, errors.New("there are several domains: import one at a time")
	}
	m := &Machine{UUID: d.UUID, SMP: 1, domain: d.Name}
	m.call(d.Name)
	m.setDescription(d.Title, d.Description)
	for _, step := range []func(*libvirtxml.Domain) error{m.system, m.processor, m.disks, m.network} {
		if err := step(d); err != nil {
			return nil, fmt.Errorf("domain %s: %w", d.Name, err)
		}
	}
	m.readDomainIdentity(d)
	m.others(d)
	if err := m.rest(plain); err != nil {
		return nil, fmt.Errorf("domain %s: %w", d.Name, err)
	}
	return m, nil
}

var declaration = lazyre.New(`^\s*<\?xml[^>]*\?>`)

var upstream = lazyre.New(`^pc(-i440fx|-q35)?(-\d+\.\d+)?$`)

// system reads the domain's hypervisor, machine type, firmware and kernel.
func (m *Machine) system(d *libvirtxml.Domain) error {
	if d.Type != "kvm" && d.Type != "qemu" {
		return fmt.Errorf("domain type %q: colod runs VMs of QEMU and KVM only", d.Type)
	}
	if d.OS == nil || d.OS.Type == nil || d.OS.Type.Type != "hvm" {
		return errors.New("os/type: colod runs VMs with their own kernel only (hvm)")
	}
	t := d.OS.Type
	m.firmware(d.OS)
	switch {
	case t.Arch == "i686" && m.UEFI:
		return errors.New(`os/type arch "i686": colod has only the UEFI firmware for 64 bits, which cannot boot this system; make it boot by BIOS first`)
	case t.Arch == "i686":
		m.differs("arch i686: the VM runs in the QEMU for x86_64, which also runs a 32-bit system")
	case t.Arch != "" && t.Arch != "x86_64":
		return fmt.Errorf("os/type arch %q: colod runs x86 VMs only", t.Arch)
	}
	m.machineType(t.Machine, t.Machine)
	m.Kernel, m.Initrd, m.Append = d.OS.Kernel, d.OS.Initrd, d.OS.Cmdline
	if m.Kernel != "" {
		m.differs("the kernel %s is read on both hosts: copy it to the other one too", m.Kernel)
	}
	m.Local = d.Clock != nil && d.Clock.Offset == "localtime"
	m.Windows = d.Metadata != nil && strings.Contains(d.Metadata.XML, "microsoft.com/win") || d.Features != nil && d.Features.HyperV != nil
	return nil
}

// machineType chooses the type that stands for the source's one. base is that without what only its
// distribution adds.
func (m *Machine) machineType(named, base string) {
	m.Type = "pc"
	switch {
	case upstream().MatchString(base):
		m.Type = base
	case strings.Contains(base, "q35"):
		m.Type = "q35"
	}
	if m.Type != named && named != "" {
		m.differs("machine type %s is from another distribution's QEMU: the VM gets %s", named, m.Type)
	}
}

// firmware reads whether the VM boots by UEFI or by BIOS, and where its UEFI variables are.
func (m *Machine) firmware(os *libvirtxml.DomainOS) {
	n, l := os.NVRam, os.Loader
	if m.UEFI = os.Firmware == "efi" || l != nil && l.Type == "pflash" || n != nil; !m.UEFI {
		return
	}
	secure := l != nil && l.Secure == "yes"
	if os.FirmwareInfo != nil {
		for _, f := range os.FirmwareInfo.Features {
			secure = secure || f.Name == "secure-boot" && f.Enabled == "yes"
		}
	}
	if secure {
		m.differs("secure boot is not carried over: the firmware does not check what it boots")
	}
	switch {
	case n == nil:
	case strings.TrimSpace(n.NVRam) != "":
		m.NVRAM = []Disk{{Source: strings.TrimSpace(n.NVRam), Format: n.Format, Target: "nvram"}}
	case n.Source != nil && n.Source.File != nil:
		m.NVRAM = []Disk{{Source: n.Source.File.File, Format: n.Format, Target: "nvram"}}
	}
	if m.NVRAM == nil {
		m.differs("the domain names no file of UEFI variables: the VM gets new ones, and boots \\EFI\\BOOT\\BOOTX64.EFI of its disk")
	}
}

// units are those of libvirt, in small letters: it does not tell them from capitals.
var units = map[string]int64{"": 1 << 10, "b": 1, "byte": 1, "bytes": 1, "kb": 1e3, "k": 1 << 10, "kib": 1 << 10, "mb": 1e6, "m": 1 << 20, "mib": 1 << 20,
	"gb": 1e9, "g": 1 << 30, "gib": 1 << 30, "tb": 1e12, "t": 1 << 40, "tib": 1 << 40}

// processor reads the domain's processors and memory.
func (m *Machine) processor(d *libvirtxml.Domain) error {
	if d.Memory == nil || units[strings.ToLower(d.Memory.Unit)] == 0 {
		return errors.New("memory: its size is missing, or its unit is unknown")
	}
	m.Memory = (int64(d.Memory.Value)*units[strings.ToLower(d.Memory.Unit)] + 1<<20 - 1) >> 20 << 20
	if now := d.CurrentMemory; now != nil && (int64(now.Value)*units[strings.ToLower(now.Unit)]+1<<20-1)>>20<<20 < m.Memory {
		m.differs("the VM has %d MiB of memory at present, and gets all %d MiB", int64(now.Value)*units[strings.ToLower(now.Unit)]>>20, m.Memory>>20)
	}
	if d.VCPU != nil {
		if m.SMP = int(d.VCPU.Value); d.VCPU.Current != 0 {
			m.SMP = int(d.VCPU.Current)
		}
	}
	switch c := d.CPU; {
	case c != nil && c.Mode == "custom" && c.Model != nil && c.Model.Value != "":
		m.CPU = c.Model.Value
		var left []string
		for _, f := range c.Features {
			if sign := map[string]string{"": "+", "require": "+", "force": "+", "disable": "-"}[f.Policy]; sign == "" || !m.addFeature(sign, f.Name) {
				left = append(left, f.Name)
			}
		}
		if len(left) > 0 {
			m.differs("cpu: these features that are added to or taken from model %s are not carried over: %s", c.Model.Value, strings.Join(left, ", "))
		}
	case c != nil && c.Mode != "":
		m.leaveCPU("mode " + c.Mode)
	default:
		m.differs("cpu: the VM gets a model that both hosts have")
	}
	return nil
}

// source is a disk with the bus and the boot order that it has in its old hypervisor.
type source struct {
	Disk
	bus string
	// boot is the disk's place among what the VM boots from, 0 if the domain gives it none.
	boot uint
}

func (m *Machine) disks(d *libvirtxml.Domain) error {
	if d.Devices == nil {
		return errors.New("devices: there are none")
	}
	var all []source
	for i := range d.Devices.Disks {
		k := &d.Devices.Disks[i]
		from := source{Target: "?"}
		if k.Target != nil {
			from.Target, from.bus = k.Target.Dev, k.Target.Bus
		}
		if k.Device != "" && k.Device != "disk" && k.Device != "lun" {
			if err := m.medium(k, from.Target); err != nil {
				return err
			}
			continue
		}
		if k.Driver != nil {
			from.Format = k.Driver.Type
		}
		if k.Boot != nil {
			from.boot = k.Boot.Order
		}
		var err error
		if from.Source, err = imageOf(k, from.Target); err != nil {
			return err
		}
		if from.described, err = readChain(k.Source, k.BackingStore); err != nil {
			return fmt.Errorf("disk %s: %w", from.Target, err)
		}
		if k.Shareable != nil {
			return refuseShared(from.Target, "shareable")
		}
		if k.Transient != nil {
			return refuseTransient(from.Target, "transient")
		}
		if b := k.BlockIO; b != nil && b.LogicalBlockSize > 512 {
			return fmt.Errorf("disk %s has blocks of %d bytes, and those of colod have 512: the VM would not find its partitions; copy its files to a new disk within the VM, and take this one out",
				from.Target, b.LogicalBlockSize)
		}
		m.numberDisk(&from.Disk, k.Serial, k.WWN)
		if k.ReadOnly != nil {
			m.differs("disk %s is read-only in the domain; colod lets the VM write its copy", from.Target)
		}
		if all = insert(all, from); len(all) > disk.MaxDisks {
			return errManyDisks
		}
	}
	m.bus(bootFirst(all), slices.ContainsFunc(d.Devices.Controllers, func(c libvirtxml.DomainController) bool { return c.Type == "scsi" && c.Model == "virtio-scsi" }))
	if len(m.Disks) == 0 && m.Kernel == "" {
		return errors.New("devices: there is neither a disk nor a kernel to boot from")
	}
	return nil
}

// imageOf is the file or block device of a disk.
func imageOf(k *libvirtxml.DomainDisk, name string) (string, error) {
	path := ""
	switch s := k.Source; {
	case s == nil:
	case k.Encryption != nil || s.Encryption != nil:
		return "", fmt.Errorf("disk %s is encrypted by QEMU: encrypt it within the VM instead (LUKS), or import a copy that is not", name)
	case s.File != nil:
		path = s.File.File
	case s.Block != nil:
		path = s.Block.Dev
	case s.Volume != nil:
		return "", fmt.Errorf("disk %s is volume %s of pool %s: write its path in place of it (virsh vol-path %s --pool %s): <disk type='file'> with <source file='PATH'/>",
			name, s.Volume.Volume, s.Volume.Pool, s.Volume.Volume, s.Volume.Pool)
	default:
		what := "neither in a file nor on a block device"
		if s.Network != nil {
			what = "on a network"
		}
		return "", fmt.Errorf("disk %s is %s: copy it to a file first (qemu-img convert), and write that in place of it", name, what)
	}
	if path == "" {
		return "", fmt.Errorf("disk %s has no source: name its image, or take the disk out", name)
	}
	return path, nil
}

// insert puts a disk where libvirt has it: behind the others, and on the same bus in the order of
// the names.
func insert(all []source, k source) []source {
	later := func(a, b string) bool { return len(a) > len(b) || len(a) == len(b) && a > b } // sdaa comes after sdz
	at := len(all)
	for i := range all {
		if all[i].bus == k.bus && later(all[i].Target, k.Target) {
			at = i
			break
		}
	}
	return slices.Insert(all, at, k)
}

// bootFirst moves the disk that the VM boots from to the front: under colod, a VM boots from its
// first disk.
func bootFirst(all []source) []source {
	first := -1
	for i, k := range all {
		if k.boot > 0 && (first < 0 || k.boot < all[first].boot) {
			first = i
		}
	}
	if first < 1 {
		return all
	}
	return slices.Concat(all[first:first+1], all[:first], all[first+1:])
}

// bus takes the disks over, and decides what they are connected to. A VM whose disks are all
// called sda, sdb and so on keeps these names. same is whether its SCSI controller is the one that
// colod has, too.
func (m *Machine) bus(all []source, same bool) {
	virtio := func(k source) bool { return k.bus == "virtio" || k.bus == "" }
	letters := "vd"
	if len(all) > 0 && !slices.ContainsFunc(all, virtio) {
		m.Bus, letters = disk.SCSI, "sd"
	}
	switch {
	case len(all) == 0:
	case virtio(all[0]):
		m.proven = disk.Virtio
	case all[0].bus == "scsi" && same:
		m.proven = disk.SCSI
	}
	for i, k := range all {
		k.Disk.bus = k.bus
		m.Disks = append(m.Disks, k.Disk)
		name := fmt.Sprintf("%s%c", letters, 'a'+rune(i))
		switch {
		case m.Windows: // it has other names for them, and its drivers are looked for
			continue
		case m.Bus == disk.SCSI && !(k.bus == "scsi" && same):
			m.differs("disk %s (%s) gets another controller, virtio-scsi: the VM needs the driver virtio_scsi in its initial RAM disk", k.Target, k.bus)
		case m.Bus != disk.SCSI && !virtio(k):
			m.differs("disk %s (%s) becomes /dev/%s: a VM that mounts by name needs UUIDs in /etc/fstab and its boot loader, and the driver virtio_blk in its initial RAM disk",
				k.Target, k.bus, name)
			continue
		}
		if was := cmp.Or(k.Was, k.Target); usual().MatchString(was) && was[1:] != name[1:] {
			m.differs("disk %s becomes /dev/%s: a VM that mounts by name needs UUIDs in /etc/fstab and its boot loader", k.Target, name)
		}
	}
}

// usual are the names that libvirt gives to disks.
var usual = lazyre.New(`^[vsh]d[a-z]$`)

// medium takes the CD over that is in a drive; an empty drive is left out.
func (m *Machine) medium(k *libvirtxml.DomainDisk, name string) error {
	if k.Source == nil || k.Source.File != nil && k.Source.File.File == "" {
		return nil
	}
	format := "raw"
	if k.Driver != nil && k.Driver.Type != "" {
		format = k.Driver.Type
	}
	switch file := k.Source.File; {
	case file == nil:
		m.differs("%s %s is not carried over: its image is not a file", k.Device, name)
	case k.Device != "cdrom":
		m.differs("%s %s (%s) is not carried over", k.Device, name, file.File)
	default:
		described, err := readChain(k.Source, k.BackingStore)
		if err != nil {
			return fmt.Errorf("CD %s: %w", name, err)
		}
		m.CDROMs = append(m.CDROMs, Disk{Source: file.File, Format: format, Target: name, described: described})
	}
	return nil
}

func (m *Machine) network(d *libvirtxml.Domain) error {
	if len(d.Devices.Interfaces) == 0 {
		return errors.New("devices: there is no network card, and colod protects what a VM sends to a network: add an interface")
	}
	for i := range d.Devices.Interfaces {
		what := "the network card"
		if len(d.Devices.Interfaces) > 1 {
			what = fmt.Sprintf("network card %d", i+1)
		}
		if err := m.card(&d.Devices.Interfaces[i], what); err != nil {
			return err
		}
	}
	return nil
}

// card adds a network card; what names it in messages.
func (m *Machine) card(i *libvirtxml.DomainInterface, what string) error {
	k := Card{MAC: hardware.MakeMAC()}
	if i.Link != nil && i.Link.State == "down" {
		m.exposes("the cable of %s is pulled in the domain, and is plugged in with colod", what)
	}
	if i.MAC != nil {
		a, err := net.ParseMAC(i.MAC.Address)
		if err != nil || len(a) != 6 {
			return fmt.Errorf("interface: %q is no MAC address", i.MAC.Address)
		}
		k.MAC = a
	}
	switch s := i.Source; {
	case s != nil && s.Bridge != nil && i.VirtualPort != nil:
		m.differs("%s leaves bridge %s, which belongs to Open vSwitch: colod needs a Linux bridge (docs/install.md, Open vSwitch)", what, s.Bridge.Bridge)
	case s != nil && s.Bridge != nil:
		k.Bridge = s.Bridge.Bridge
	case s != nil && s.Network != nil:
		m.differs("network %s of libvirt: %s joins a bridge of the host instead, so its address must be one of that network", s.Network.Network, what)
	default:
		m.differs("%s joins a bridge of the host, so its address must be one of that network", what)
	}
	if k.other = i.Model != nil && i.Model.Type != "virtio"; k.other && !m.Windows {
		m.differs("%s, of model %s, becomes virtio: the VM needs its driver (every Linux has it)", what, i.Model.Type)
	}
	if i.MTU != nil {
		k.MTU = int(i.MTU.Size)
	}
	k.Isolated = i.PortOptions != nil && i.PortOptions.Isolated == "yes"
	if i.VLan != nil && len(i.VLan.Tags) > 0 {
		k.VLAN = vlans(i.VLan)
	}
	if i.FilterRef != nil {
		m.exposes("the filter %s of %s is not carried over", i.FilterRef.Filter, what)
	}
	if i.Bandwidth != nil {
		m.differs("the interface's bandwidth limits are not carried over")
	}
	if k.PCI = m.place(i); k.PCI == "" && i.Address != nil && i.Address.PCI != nil {
		m.differs("%s is at a different PCI address, so its interface may get a different name in the VM", what)
	}
	m.Cards = append(m.Cards, k)
	return nil
}

func vlans(v *libvirtxml.DomainInterfaceVLan) string {
	if v.Trunk != "yes" && len(v.Tags) == 1 {
		return fmt.Sprint(v.Tags[0].ID)
	}
	var all []string
	for _, t := range v.Tags {
		s := fmt.Sprint(t.ID)
		if t.NativeMode == "untagged" {
			s += " untagged"
		}
		all = append(all, s)
	}
	return "[" + strings.Join(all, ", ") + "]"
}

// place is where a card stays on the bus, as the VM's operating system names its interface after
// that; "" if it cannot.
func (m *Machine) place(i *libvirtxml.DomainInterface) string {
	number := func(p *uint) uint {
		if p == nil {
			return 0
		}
		return *p
	}
	if i.Address == nil || i.Address.PCI == nil {
		return ""
	}
	a := i.Address.PCI
	bus, slot, function := number(a.Bus), number(a.Slot), number(a.Function)
	switch {
	case bus == 0:
		return fmt.Sprintf("%02x.%x", slot, function)
	case bus <= 8 && slot == 0 && strings.Contains(m.Type, "q35"):
		return fmt.Sprintf("%02x:%02x.%x", bus, slot, function)
	}
	return ""
}

// others handles the devices and settings that a protected VM does not have.
func (m *Machine) others(d *libvirtxml.Domain) {
	v := d.Devices
	m.readScreen(d)
	for _, c := range v.Channels {
		switch t := c.Target; {
		case t != nil && t.VirtIO != nil && t.VirtIO.Name == agent.Port:
			m.Agent = true
		case t != nil && t.VirtIO != nil:
			m.differs("channel %s is not carried over", t.VirtIO.Name)
		}
	}
	for _, n := range []struct {
		what  string
		there bool
	}{
		{"devices of the host that are passed through (hostdev) are not carried over: no other host has them", len(v.Hostdevs) > 0},
		{"shared directories (filesystem) are not carried over: let the VM mount a network file system", len(v.Filesystems) > 0},
		{"the TPM is not carried over", len(v.TPMs) > 0},
		{"sound is not carried over", len(v.Sounds) > 0},
		{"the settings of the random number device are not carried over: a VM with virtio drivers gets colod's own", len(v.RNGs) > 0},
		{"the watchdog device is not carried over", len(v.Watchdogs) > 0},
		{"shared memory (shmem) is not carried over", len(v.Shmems) > 0},
		{"only the first serial port is carried over", len(v.Serials) > 1},
		{"parallel ports, smart cards, vsock and crypto devices are not carried over", len(v.Parallels)+len(v.Smartcards)+len(v.Crypto) > 0 || v.VSock != nil},
		{"the encryption of the VM's memory (launchSecurity) is not carried over", d.LaunchSecurity != nil},
		{"huge pages, pinned processors, NUMA and I/O limits are not carried over",
			d.MemoryBacking != nil || d.CPUTune != nil || d.NUMATune != nil || d.BlockIOTune != nil || d.MemoryTune != nil},
		{"QEMU arguments of the domain (qemu:commandline) are not carried over: write what the VM needs in vm.args",
			d.QEMUCommandline != nil && len(d.QEMUCommandline.Args) > 0},
	} {
		if n.there {
			m.differs("%s", n.what)
		}
	}
}
