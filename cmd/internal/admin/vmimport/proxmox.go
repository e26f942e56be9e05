package vmimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
	"colod/qmp/disk"
)

// This file reads the configuration of a VM of Proxmox VE into a [Machine]. Each step takes the
// keys that it reads out of proxmox.left, and the remaining keys become warnings for the user
// (differs). proxmox_storage.go finds the files of the disks.

// ProxmoxStorages is the file in which Proxmox VE describes its storages.
const ProxmoxStorages = "/etc/pve/storage.cfg"

// setting is a line of a VM's configuration, or of a storage's.
var setting = lazyre.New(`^([a-z][a-z0-9_-]*):\s*(.*)$`)

// proxmoxOnly are keys that a VM of Proxmox VE has, and other files have not. VMware writes
// scsi0:0.fileName.
var proxmoxOnly = lazyre.New(`(?m)^[ \t]*((smbios1|vmgenid|ostype|scsihw|bootdisk|net[0-9]+):\s*\S|(scsi|virtio|sata|ide)[0-9]+:(\s+\S|[^0-9\s]))`)

// IsProxmox tells the configuration of a VM of Proxmox VE from a disk image by its first bytes.
func IsProxmox(head []byte) bool {
	text, _ := usertext.Decode(head)
	return text != nil && proxmoxOnly().Match(text)
}

// options are the parts of a value: "virtio=52:54:00:12:34:56,bridge=vmbr0". The first one may have
// no name.
type options map[string]string

func optionsOf(text, first string) options {
	o := options{}
	for i, part := range strings.Split(text, ",") {
		name, value, ok := strings.Cut(strings.TrimSpace(part), "=")
		switch {
		case !ok && i == 0:
			o[first] = name
		case name != "":
			o[name] = value
		}
	}
	return o
}

// take returns an option, which then is not among what is left.
func (o options) take(name string) string {
	v := o[name]
	delete(o, name)
	return v
}

func (o options) String() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(o)) {
		all = append(all, name+"="+o[name])
	}
	return strings.Join(all, ",")
}

// proxmox is a VM of Proxmox VE while it is read. What nobody has taken at the end is not carried
// over.
type proxmox struct {
	*Machine
	left     options
	storages map[string]options
	backup   func(drive string) *Disk // what a backup holds; nil for a VM whose disks are on the storages
}

// FromProxmox reads the configuration of a VM of Proxmox VE (/etc/pve/qemu-server/100.conf, or qm
// config 100), with the storages of its host. id is the VM's number, "" if it is not known. What
// colod cannot protect is an error that says what to do; what differs is listed in the machine.
func FromProxmox(text, storages []byte, id string) (*Machine, error) {
	return fromProxmox(text, storages, id, nil)
}

func fromProxmox(text, storages []byte, id string, backup func(drive string) *Disk) (*Machine, error) {
	p := &proxmox{Machine: &Machine{SMP: 1}, left: options{}, backup: backup}
	text, err := usertext.Decode(text)
	if text == nil {
		return nil, fmt.Errorf("this is no VM of Proxmox VE: %w", err)
	}
	section := ""
	var snapshots []string
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "["); ok {
			section = strings.TrimSuffix(name, "]")
			if section == "PENDING" {
				p.differs("changes that are pending in Proxmox VE are not carried over: start the VM there once to have them")
			} else if !strings.HasPrefix(section, "special:") {
				snapshots = append(snapshots, section)
			}
			continue
		}
		if section != "" || line == "" || line[0] == '#' {
			continue
		}
		m := setting().FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("line %d of the VM of Proxmox VE is not KEY: VALUE: %q", i+1, line)
		}
		p.left[m[1]] = m[2]
	}
	if p.storages, err = storagesOf(storages); err != nil {
		return nil, err
	}
	name := p.left.take("name")
	if p.left["vmstate"] != "" && backup == nil {
		return nil, fmt.Errorf("VM %s of Proxmox VE is hibernated, so its disks lack what is still in its memory: resume it, and shut it down", cmp.Or(name, id))
	}
	p.call(cmp.Or(name, "vm"+id))
	p.setDescription(readNotes(string(text), p.left.take("description")))
	for _, step := range []func() error{p.system, p.readIdentity, p.processor, p.disks, p.cards, p.readStartOrder} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("VM %s of Proxmox VE: %w", cmp.Or(name, id), err)
		}
	}
	p.readDisplay(optionsOf(p.left.take("vga"), "type")["type"])
	if p.left.take("onboot") == "1" && backup == nil {
		p.differs("Proxmox VE starts the VM when the host starts, and two VMs with one address would disturb each other: qm set %s --onboot 0", cmp.Or(id, "ID"))
	}
	if len(snapshots) > 0 {
		p.differs("snapshots of the VM are not carried over: %s", strings.Join(snapshots, ", "))
	}
	for _, n := range []string{"parent", "snaptime", "meta", "digest", "tags"} { // these keys say nothing of the VM
		delete(p.left, n)
	}
	if p.left["numa"] == "0" { // the web page writes it for every VM
		delete(p.left, "numa")
	}
	for _, name := range slices.Sorted(maps.Keys(p.left)) {
		switch isSeeded := cloudInitKey().MatchString(name); {
		case isSeeded && slices.ContainsFunc(p.CDROMs, func(d Disk) bool { return strings.Contains(d.Source, "cloudinit") }):
			p.differs("%s stays as it is on the cloud-init drive, which colod does not write again", name)
		case strings.Contains(strings.ToLower(name), "password"):
			p.differs("not carried over: %s", name)
		default:
			p.differs("not carried over: %s: %s", name, p.left[name])
		}
	}
	return p.Machine, nil
}

func (p *proxmox) number(key string, otherwise int) (int, error) {
	text := p.left.take(key)
	if text == "" {
		return otherwise, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%s: %q is no number", key, text)
	}
	return n, nil
}

// readStartOrder takes the order, and up as the time that later VMs wait.
func (p *proxmox) readStartOrder() error {
	o := optionsOf(p.left.take("startup"), "order")
	text := o.take("order")
	order, err1 := strconv.ParseUint(cmp.Or(text, "0"), 10, 19)
	up, err2 := strconv.ParseUint(cmp.Or(o.take("up"), "0"), 10, 31)
	if err := errors.Join(err1, err2); err != nil {
		return fmt.Errorf("startup: order and up have to be numbers: %w", err)
	}
	if text != "" && order == 0 {
		order = 1
		p.differs("the start order 0 becomes 1, because 0 means none in colod")
	}
	p.start = config.Start{Order: int(order), Delay: config.Duration(time.Duration(up) * time.Second)}
	if len(o) > 0 {
		p.differs("not carried over: startup: %s", o)
	}
	return nil
}

var cloudInitKey = lazyre.New(`^(ci[a-z]+|ipconfig\d+|sshkeys|nameserver|searchdomain)$`)

// system reads the machine type, the firmware and the clock.
func (p *proxmox) system() error {
	if p.left["rootfs"] != "" {
		return errors.New("this is a container, and colod protects only virtual machines")
	}
	if arch := p.left.take("arch"); arch != "" && arch != "x86_64" {
		return fmt.Errorf("arch %s: colod runs x86_64 VMs only", arch)
	}
	machine := optionsOf(p.left.take("machine"), "type")
	kind := machine.take("type")
	base, _, _ := strings.Cut(strings.TrimSuffix(kind, ".pxe"), "+") // as Proxmox numbers its own changes
	p.machineType(kind, base)
	if len(machine) > 0 {
		p.differs("not carried over: machine: %s", machine)
	}
	system := p.left.take("ostype")
	p.Windows = strings.HasPrefix(strings.ToLower(system), "w")
	p.Local = p.Windows
	if local := p.left.take("localtime"); local != "" {
		p.Local = isProxmoxTrue(local)
	}
	switch bios := p.left.take("bios"); strings.ToLower(bios) {
	case "", "seabios":
		return nil
	case "ovmf":
	default:
		return fmt.Errorf("bios: %s is neither seabios nor ovmf", bios)
	}
	p.UEFI = true
	vars := optionsOf(p.left.take("efidisk0"), "file")
	if vars["file"] == "" {
		p.differs("the VM has no disk of UEFI variables, so it gets new ones, and boots \\EFI\\BOOT\\BOOTX64.EFI of its disk")
		return nil
	}
	d, err := p.volume(vars["file"], "efidisk0")
	if err != nil {
		return err
	}
	if vars["pre-enrolled-keys"] == "1" {
		p.differs("secure boot is not carried over: the firmware does not check what it boots")
	}
	// A volume may have more room than the variables, and the firmware takes only a file of their
	// size.
	if d.Only = 128 << 10; vars["efitype"] == "4m" {
		d.Only = 528 << 10
	}
	p.NVRAM = []Disk{d}
	return nil
}

// processor reads the processors, the memory and the guest agent.
func (p *proxmox) processor() error {
	cores, err1 := p.number("cores", 1)
	sockets, err2 := p.number("sockets", 1)
	started, err3 := p.number("vcpus", cores*sockets)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	p.SMP = started
	p.setTopology(sockets, 1)
	memory := optionsOf(cmp.Or(p.left.take("memory"), "512"), "current")
	n, err := strconv.ParseInt(memory["current"], 10, 32)
	if err != nil || n <= 0 {
		return fmt.Errorf("memory: %q is no number of MiB", memory["current"])
	}
	p.Memory = n << 20
	cpu := optionsOf(cmp.Or(p.left.take("cpu"), "kvm64"), "cputype")
	switch model := cpu.take("cputype"); {
	case p.setLevel(model):
	case model == "host", model == "max", strings.HasPrefix(model, "custom-"), strings.HasPrefix(model, "x86-64-v"):
		p.leaveCPU(model)
	default:
		p.CPU = model
	}
	flags := slices.DeleteFunc(strings.Split(cpu.take("flags"), ";"), func(flag string) bool {
		return flag == "" || strings.ContainsAny(flag[:1], "+-") && p.addFeature(flag[:1], flag[1:])
	})
	if len(flags) > 0 {
		cpu["flags"] = strings.Join(flags, ";")
	}
	if len(cpu) > 0 {
		p.differs("not carried over: cpu: %s", cpu)
	}
	switch agent := optionsOf(p.left.take("agent"), "enabled"); agent["enabled"] {
	case "1":
		p.Agent = true
	case "", "0":
	default:
		return fmt.Errorf("agent: %q is neither 0 nor 1", agent["enabled"])
	}
	return nil
}

var drive = lazyre.New(`^(scsi|virtio|sata|ide)([0-9]+)$`)

func (p *proxmox) disks() error {
	order := p.bootOrder()
	var all []source
	for _, name := range slices.SortedFunc(maps.Keys(p.left), func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }) {
		m := drive().FindStringSubmatch(name)
		if m == nil {
			continue
		}
		o := optionsOf(p.left.take(name), "file")
		file, cd := o.take("file"), o.take("media") == "cdrom"
		delete(o, "size")
		if cd && (file == "none" || file == "") {
			continue
		}
		if cd && file == "cdrom" {
			p.differs("CD %s is not carried over: it is the host's drive", name)
			continue
		}
		if !cd && strings.Contains(file, ":iso/") {
			return fmt.Errorf("%s is a CD image without media=cdrom: add that, as Proxmox VE demands it too", name)
		}
		d, err := p.volume(file, name)
		if cd && err != nil {
			p.differs("CD %s is not carried over: %v", name, err)
			continue
		}
		if err != nil && p.backup != nil { // as its option backup=0 asks for
			p.differs("disk %s is not carried over: the backup does not hold it", name)
			continue
		}
		if err != nil {
			return err
		}
		if f := o.take("format"); f != "" {
			d.Format = f
		}
		if cd {
			p.CDROMs = append(p.CDROMs, d)
			continue
		}
		if isProxmoxTrue(o.take("snapshot")) {
			return refuseTransient(name, "snapshot=1")
		}
		p.numberDisk(&d, unescapeSerial(o.take("serial")), o.take("wwn"))
		if len(o) > 0 {
			p.differs("not carried over: %s: %s", name, o)
		}
		if all = append(all, source{Disk: d, bus: m[1], boot: uint(slices.Index(order, name) + 1)}); len(all) > disk.MaxDisks {
			return errManyDisks
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.left)) {
		if strings.HasPrefix(name, "unused") {
			p.differs("disk %s, which the VM does not use, is not carried over: %s", name, p.left.take(name))
		}
	}
	// The VM numbers disks of one bus in their order.
	for i := range all {
		if all[i].bus != all[0].bus {
			break
		}
		all[i].Was = "sd"
		if all[i].bus == "virtio" {
			all[i].Was = "vd"
		}
		all[i].Was += string('a' + rune(i))
	}
	if len(all) == 0 {
		return errors.New("there is no disk to boot from")
	}
	p.bus(bootFirst(all), strings.HasPrefix(p.left.take("scsihw"), "virtio-scsi"))
	return nil
}

// bootOrder are the devices that the VM boots from: "order=scsi0;net0", or the older letters with
// the disk in bootdisk.
func (p *proxmox) bootOrder() []string {
	first := p.left.take("bootdisk")
	if order := optionsOf(p.left.take("boot"), "legacy")["order"]; order != "" {
		return strings.Split(order, ";")
	}
	return []string{first}
}

var (
	card       = lazyre.New(`^net([0-9]+)$`)
	cardModels = []string{"virtio", "e1000", "e1000e", "rtl8139", "vmxnet3", "e1000-82540em", "e1000-82544gc", "e1000-82545em", "i82551", "i82557b", "i82559er", "ne2k_isa", "ne2k_pci", "pcnet"}
)

func (p *proxmox) cards() error {
	for _, name := range slices.Sorted(maps.Keys(p.left)) {
		m := card().FindStringSubmatch(name)
		if m == nil {
			continue
		}
		o := optionsOf(p.left.take(name), "model")
		k := Card{MAC: hardware.MakeMAC(), Bridge: o.take("bridge")}
		model, address := o.take("model"), o.take("macaddr")
		for _, n := range cardModels {
			if mac, ok := o[n]; ok {
				model, address = n, cmp.Or(address, mac)
				delete(o, n)
			}
		}
		if address != "" {
			a, err := net.ParseMAC(address)
			if err != nil || len(a) != 6 {
				return fmt.Errorf("%s: %q is no MAC address", name, address)
			}
			k.MAC = a
		}
		if k.other = model != "virtio"; k.other && !p.Windows {
			p.differs("network card %s, of model %s, becomes virtio: the VM needs its driver (every Linux has it)", name, model)
		}
		if mtu := o.take("mtu"); mtu != "" && mtu != "1" { // 1 is that of the bridge
			n, err := strconv.Atoi(mtu)
			if err != nil {
				return fmt.Errorf("%s: mtu %q is no number", name, mtu)
			}
			k.MTU = n
		}
		k.VLAN = o.take("tag")
		if trunks := o.take("trunks"); trunks != "" {
			all := strings.Split(trunks, ";")
			if k.VLAN != "" {
				all = append(all, k.VLAN+" untagged")
			}
			k.VLAN = "[" + strings.Join(all, ", ") + "]"
		}
		if k.Bridge == "" {
			p.differs("network card %s is behind the NAT of its host: it joins a bridge instead, so its address must be one of that network", name)
		}
		// Proxmox VE puts the first cards there. With q35 they are behind a bridge that the VM does
		// not have under colod.
		if n, _ := strconv.Atoi(m[1]); n < 6 && !strings.Contains(p.Type, "q35") {
			k.PCI = fmt.Sprintf("%02x.0", 0x12+n)
		} else {
			p.differs("network card %s is at a different PCI address, so its interface may get a different name in the VM", name)
		}
		if isProxmoxTrue(o["firewall"]) {
			p.firewalled = append(p.firewalled, name)
		}
		if isProxmoxTrue(o.take("link_down")) {
			p.exposes("the cable of network card %s is pulled in Proxmox VE, and is plugged in with colod", name)
		}
		if len(o) > 0 {
			p.differs("not carried over: %s: %s", name, o)
		}
		p.Cards = append(p.Cards, k)
	}
	if len(p.Cards) == 0 {
		return errors.New("there is no network card, and colod protects what a VM sends to a network: add one (qm set ID --net0 virtio,bridge=vmbr0)")
	}
	return nil
}
