package vmimport

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"libvirt.org/go/libvirtxml"

	"colod/internal/hardware"

	"colod/internal/util/lazyre"
	"colod/qmp/disk"
)

// A VM's system and its licences know the machine by its processor, its SMBIOS data, its generation
// ID and the numbers of its disks. This file carries them over.

// listIdentityArgs returns QEMU's arguments for all of that which has no key.
func (m *Machine) listIdentityArgs() (args []string) {
	if m.UUID != "" {
		args = append(args, "-uuid", m.UUID)
	}
	for _, table := range m.smbios {
		args = append(args, "-smbios", table)
	}
	if m.generation != "" {
		args = append(args, "-device", generationDevice+m.generation)
	}
	if m.topology != "" {
		args = append(args, "-smp", m.topology)
	}
	return args
}

const generationDevice = "vmgenid,guid="

// prefersSockets matches the machine types in which each processor is a socket unless -smp says
// otherwise. From 6.2 on they are the cores of one socket.
var prefersSockets = lazyre.New(`-([0-5]\.\d+|6\.[01])$`)

// setTopology groups the processors as the source does. The number of cores is left to QEMU, so
// that vm.smp can be changed.
func (m *Machine) setTopology(sockets, threads int) {
	switch {
	case m.SMP == 1 || sockets == 1 && threads == 1 && !prefersSockets().MatchString(m.Type):
	case sockets < 1 || threads < 1 || sockets > m.SMP || threads > m.SMP || m.SMP%(sockets*threads) != 0:
		m.differs("the %d processors do not fill the VM's %d sockets evenly, so they are grouped differently: a licence may count sockets", m.SMP, sockets)
	default:
		m.topology = fmt.Sprintf("sockets=%d,threads=%d", sockets, threads)
	}
}

// levels are the features that each level of the x86-64 psABI adds to qemu64. Proxmox VE offers the
// levels as models, and has AES in those after the first. Every processor with AVX2 has xsaveopt,
// and without it an emulated VM hangs when it turns XSAVE on (cr4_reserved_bits in
// target/i386/cpu.h).
var levels = [][2]string{
	{"x86-64-v2", "pni ssse3 sse4.1 sse4.2 popcnt"},
	{"x86-64-v2-AES", "aes"},
	{"x86-64-v3", "avx avx2 bmi1 bmi2 f16c fma abm movbe xsave xsaveopt"},
	{"x86-64-v4", "avx512f avx512bw avx512cd avx512dq avx512vl"},
}

// setLevel gives the VM the processor of such a level, and reports whether model is one. With
// enforce, QEMU refuses a host that lacks a feature, and does not start the VM without it.
func (m *Machine) setLevel(model string) bool {
	cpu := "qemu64"
	for _, level := range levels {
		if cpu += ",+" + strings.ReplaceAll(level[1], " ", ",+"); level[0] == model {
			m.CPU = cpu + ",enforce"
			m.differs("cpu %s is a name that only Proxmox VE knows: the VM keeps its features, which vm.cpu lists, and both hosts must have them", model)
			return true
		}
	}
	return false
}

// addFeature adds an instruction set to the VM's model or takes it away, and reports whether name
// is one. Other features describe the old host, or would keep the VM from being copied.
func (m *Machine) addFeature(sign, name string) bool {
	known := "pclmulqdq pclmuldq pdpe1gb pcid sha-ni"
	for _, level := range levels {
		known += " " + level[1]
	}
	if m.CPU != "" && sign == "+" && name != "pcid" && hardware.IsSpeculationFlag(name) {
		m.hadFlags = append(m.hadFlags, name) // see fitProcessor
		return true
	}
	if m.CPU == "" || !slices.Contains(strings.Fields(known), name) {
		return false
	}
	m.CPU += "," + sign + name
	return true
}

// leaveCPU says what a VM gets that had its host's processor, or one that only its hypervisor
// knows.
func (m *Machine) leaveCPU(had string) {
	m.differs("cpu %s: the VM gets the best model that both hosts have, without RDRAND. --cpu names another", had)
}

// smbiosFields are those that QEMU can set, by the number of their table (qemu-system(1), -smbios).
var smbiosFields = map[int]string{
	0: "vendor version date release",
	1: "manufacturer product version serial sku family",
	2: "manufacturer product version serial asset location",
	3: "manufacturer version serial asset sku",
}

// addSMBIOS sets one field of a table, and reports whether there is such a field.
func (m *Machine) addSMBIOS(table int, name, value string) bool {
	if !slices.Contains(strings.Fields(smbiosFields[table]), name) {
		return false
	}
	start := fmt.Sprintf("type=%d,", table)
	field := name + "=" + strings.ReplaceAll(value, ",", ",,")
	if at := slices.IndexFunc(m.smbios, func(t string) bool { return strings.HasPrefix(t, start) }); at >= 0 {
		m.smbios[at] += "," + field
	} else {
		m.smbios = append(m.smbios, start+field)
	}
	return true
}

// readDomainIdentity reads the identity of a libvirt domain. The VM sees sysinfo only with the mode
// sysinfo.
func (m *Machine) readDomainIdentity(d *libvirtxml.Domain) {
	if d.GenID != nil {
		m.generation = cmp.Or(strings.TrimSpace(d.GenID.Value), "auto")
	}
	if d.CPU != nil && d.CPU.Topology != nil {
		m.setTopology(max(d.CPU.Topology.Sockets, 1), max(d.CPU.Topology.Threads, 1))
	}
	for _, info := range d.SysInfo {
		s := info.SMBIOS
		if s == nil || d.OS.SMBios == nil || d.OS.SMBios.Mode != "sysinfo" {
			m.differs("sysinfo is not carried over, because it is no SMBIOS data that the VM sees")
			continue
		}
		add := func(table int, entries []libvirtxml.DomainSysInfoEntry) {
			for _, e := range entries {
				if e.Name != "uuid" && !m.addSMBIOS(table, e.Name, e.Value) { // libvirt makes sure that uuid is the domain's
					m.differs("not carried over: SMBIOS field %s", e.Name)
				}
			}
		}
		if s.BIOS != nil {
			add(0, s.BIOS.Entry)
		}
		if s.System != nil {
			add(1, s.System.Entry)
		}
		if len(s.BaseBoard) > 0 {
			add(2, s.BaseBoard[0].Entry)
		}
		if s.Chassis != nil {
			add(3, s.Chassis.Entry)
		}
		if s.OEMStrings != nil {
			for _, text := range s.OEMStrings.Entry {
				m.smbios = append(m.smbios, "type=11,value="+strings.ReplaceAll(text, ",", ",,"))
			}
		}
		if len(s.BaseBoard) > 1 || len(s.Processor)+len(s.Memory) > 0 {
			m.differs("not carried over: SMBIOS data of processors, memory and further boards")
		}
	}
}

// readIdentity reads the identity of a VM of Proxmox VE.
func (p *proxmox) readIdentity() error {
	ids := optionsOf(p.left.take("smbios1"), "uuid")
	p.UUID = ids.take("uuid")
	encoded := ids.take("base64") == "1"
	for name := range strings.FieldsSeq(smbiosFields[1]) {
		value := ids.take(name)
		if encoded {
			plain, err := base64.StdEncoding.DecodeString(value)
			if err != nil {
				return fmt.Errorf("smbios1: %s %q is not base64", name, value)
			}
			value = string(plain)
		}
		if value != "" {
			p.addSMBIOS(1, name, value)
		}
	}
	if len(ids) > 0 {
		p.differs("not carried over: smbios1: %s", ids)
	}
	if id := p.left.take("vmgenid"); id == "1" { // Proxmox VE replaces that by a new one
		p.generation = "auto"
	} else if id != "0" {
		p.generation = id
	}
	return nil
}

// readVMXIdentity reads the identity of a VM of VMware.
func (m *Machine) readVMXIdentity(v vmx) {
	if id, err := hex.DecodeString(strings.NewReplacer(" ", "", "-", "").Replace(v.peek("uuid.bios"))); err == nil && len(id) == 16 {
		v.get("uuid.bios")
		m.addSMBIOS(1, "serial", cmp.Or(v.get("serialnumber"), fmt.Sprintf("VMware-% x-% x", id[:8], id[8:])))
		// These are the bytes of the SMBIOS table. Windows always takes its first three fields for
		// little-endian, and others do if the table's version says so, as from hardware version 13
		// on.
		if version, _ := number(v.get("virtualhw.version")); version >= 13 || m.Windows {
			swapFields(id)
		}
		m.UUID = uuid.UUID(id).String()
	}
	low, err1 := strconv.ParseInt(v.peek("vm.genid"), 10, 64)
	high, err2 := strconv.ParseInt(v.peek("vm.genidx"), 10, 64)
	if err1 == nil && err2 == nil {
		v.skip("vm.genid")
		id := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(low)), uint64(high))
		swapFields(id) // QEMU swaps them again when it writes the VM's memory
		m.generation = uuid.UUID(id).String()
	}
	if cores, err := number(v.peek("cpuid.corespersocket")); err == nil && cores > 0 {
		v.get("cpuid.corespersocket")
		m.setTopology(m.SMP/int(cores), 1)
	}
}

func swapFields(id []byte) {
	slices.Reverse(id[:4])
	slices.Reverse(id[4:6])
	slices.Reverse(id[6:8])
}

var (
	serialNumber  = lazyre.New(`^\w[\w .+:-]{0,35}$`)
	worldWideName = lazyre.New(`^0x[0-9a-f]{16}$`)
)

// numberDisk gives a disk its serial number and its WWN, as far as the keys of a disk can hold
// them.
func (m *Machine) numberDisk(d *Disk, serial, wwn string) {
	if wwn != "" {
		wwn = "0x" + strings.TrimPrefix(strings.ToLower(wwn), "0x")
	}
	if serialNumber().MatchString(serial) {
		d.Serial, serial = serial, ""
	}
	if worldWideName().MatchString(wwn) {
		d.WWN, wwn = wwn, ""
	}
	if lost := cmp.Or(serial, wwn); lost != "" {
		m.differs("disk %s loses its number %q, which is too long or has unusual characters: %s", d.Target, lost, mountByUUID)
	}
}

const mountByUUID = "a VM that mounts by /dev/disk/by-id needs UUIDs in /etc/fstab and its boot loader"

// unescapeSerial reads a serial number as Proxmox VE writes it.
func unescapeSerial(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}

// fitDiskNumbers says what becomes of the disks' numbers on the bus that the VM gets.
func (m *Machine) fitDiskNumbers() {
	bus := cmp.Or(m.Bus, disk.Virtio)
	for i := range m.Disks {
		d := &m.Disks[i]
		if d.WWN != "" && bus == disk.Virtio {
			m.differs("disk %s loses its WWN %s, because a virtio disk has none: %s", d.Target, d.WWN, mountByUUID)
			d.WWN = ""
		}
		if d.Serial != "" && d.bus != "" && disk.Bus(d.bus) != bus && !m.Windows {
			m.differs("disk %s keeps its serial number, but its name in /dev/disk/by-id begins differently on the new bus: %s", d.Target, mountByUUID)
		}
	}
}

// exportIdentity writes an option of vm.args into a domain, and reports whether libvirt has a place
// for it.
func exportIdentity(d *libvirtxml.Domain, option, value string) bool {
	o := optionsOf(strings.ReplaceAll(value, ",,", "\x00"), "driver")
	switch {
	case option == "-uuid":
		d.UUID = value
	case option == "-device" && strings.HasPrefix(value, generationDevice) && len(o) == 2:
		d.GenID = &libvirtxml.DomainGenID{Value: strings.TrimSuffix(o["guid"], "auto")}
	case option == "-smp":
		sockets, _ := strconv.Atoi(cmp.Or(o["sockets"], "1"))
		threads, _ := strconv.Atoi(cmp.Or(o["threads"], "1"))
		d.CPU.Topology = &libvirtxml.DomainCPUTopology{Sockets: sockets, Cores: int(d.VCPU.Value) / max(sockets*threads, 1), Threads: threads}
	case option == "-smbios":
		return exportSMBIOS(d, o)
	default:
		return false
	}
	return true
}

func exportSMBIOS(d *libvirtxml.Domain, o options) bool {
	table, err := strconv.Atoi(o.take("type"))
	var entries []libvirtxml.DomainSysInfoEntry
	for name := range strings.FieldsSeq(cmp.Or(smbiosFields[table], map[int]string{11: "value"}[table])) {
		if value := o.take(name); value != "" {
			entries = append(entries, libvirtxml.DomainSysInfoEntry{Name: name, Value: strings.ReplaceAll(value, "\x00", ",")})
		}
	}
	if err != nil || len(o) > 0 || len(entries) == 0 {
		return false
	}
	if d.SysInfo == nil {
		d.SysInfo, d.OS.SMBios = []libvirtxml.DomainSysInfo{{SMBIOS: &libvirtxml.DomainSysInfoSMBIOS{}}}, &libvirtxml.DomainSMBios{Mode: "sysinfo"}
	}
	switch s := d.SysInfo[0].SMBIOS; table {
	case 0:
		s.BIOS = cmp.Or(s.BIOS, &libvirtxml.DomainSysInfoBIOS{})
		s.BIOS.Entry = append(s.BIOS.Entry, entries...)
	case 1:
		s.System = cmp.Or(s.System, &libvirtxml.DomainSysInfoSystem{})
		s.System.Entry = append(s.System.Entry, entries...)
	case 2:
		s.BaseBoard = append(s.BaseBoard, libvirtxml.DomainSysInfoBaseBoard{Entry: entries})
	case 3:
		s.Chassis = cmp.Or(s.Chassis, &libvirtxml.DomainSysInfoChassis{})
		s.Chassis.Entry = append(s.Chassis.Entry, entries...)
	default:
		s.OEMStrings = cmp.Or(s.OEMStrings, &libvirtxml.DomainSysInfoOEMStrings{})
		s.OEMStrings.Entry = append(s.OEMStrings.Entry, entries[0].Value)
	}
	return true
}
