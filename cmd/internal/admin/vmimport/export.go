package vmimport

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/internal/hardware"
	"colod/qmp"
	"colod/qmp/agent"
	"colod/qmp/disk"
)

// This file takes a VM from colod back to libvirt: it checks that this host has the VM's newest
// disks, and writes the VM's entry as a libvirt domain.

// Newest refuses images of this host if the VM has continued elsewhere without them, or if their
// newest writes are in overlays. It reads the ledger, in which this host notes the state of its
// images (disk.Ledger).
func Newest(stateDir string, p *config.Pair) error {
	l := machine.Disks(p, stateDir)
	if !l.Replicates() {
		return nil
	}
	switch g, err := l.Ledger(); {
	case err != nil:
		return err
	case g.Copying != "":
		return fmt.Errorf("the disks of this host are an unfinished copy of those of host %s: run the command there", g.From)
	case g.Behind != "":
		return fmt.Errorf("the disks of this host are older than those of host %s, where the VM continued: run the command there", g.Behind)
	case g.Promoted:
		return errors.New("the newest writes are not yet in the images: start the VM with colod and shut it down again")
	}
	return nil
}

// ToDomain is the way back: the domain for virsh define that runs a VM of colod, with its disks,
// CDs and UEFI variables at the given paths. firmware is what boots a VM by UEFI, nil for BIOS.
func ToDomain(p *config.Pair, disks, cdroms []string, firmware *qmp.Firmware) (string, error) {
	machineType, options := hardware.SplitMachine(p.VM.Machine)
	d := &libvirtxml.Domain{
		Type: "kvm", Name: p.Name, Description: p.Description,
		Memory: &libvirtxml.DomainMemory{Value: uint(p.VM.Memory.Bytes() >> 10), Unit: "KiB"},
		VCPU:   &libvirtxml.DomainVCPU{Value: uint(p.VM.SMP)},
		OS: &libvirtxml.DomainOS{
			Type: &libvirtxml.DomainOSType{Arch: "x86_64", Machine: machineType, Type: "hvm"}, Kernel: p.VM.Kernel, Initrd: p.VM.Initrd, Cmdline: p.VM.Append,
		},
		Features: &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}, APIC: &libvirtxml.DomainFeatureAPIC{}},
		CPU:      toCPU(p.VM.CPU),
		Clock:    &libvirtxml.DomainClock{Offset: "utc"},
		OnReboot: "restart", OnCrash: "restart", OnPoweroff: "destroy",
		Devices: &libvirtxml.DomainDeviceList{
			Serials:  []libvirtxml.DomainSerial{{Source: &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}}}},
			Consoles: []libvirtxml.DomainConsole{{Source: &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}}, Target: &libvirtxml.DomainConsoleTarget{Type: "serial"}}},
		},
	}
	if slices.Contains(options, "smm=off") {
		d.Features.SMM = &libvirtxml.DomainFeatureSMM{State: "off"}
	}
	for i, arg := range p.VM.Args[:max(len(p.VM.Args)-1, 0)] {
		if value := p.VM.Args[i+1]; !exportIdentity(d, arg, value) && arg == "-rtc" && strings.Contains(value, "base=localtime") {
			d.Clock.Offset = "localtime"
		}
	}
	bus, letters := "virtio", "vd"
	switch disk.Bus(p.VM.DiskBus) {
	case disk.SCSI:
		bus, letters = "scsi", "sd"
	case disk.IDE:
		bus, letters = "ide", "hd"
	}
	if strings.Contains(p.VM.CPU, ",hv") {
		d.Features.HyperV = toHyperV()
		d.Clock.Timer = []libvirtxml.DomainTimer{{Name: "hypervclock", Present: "yes"}}
	}
	for i, path := range disks {
		d.Devices.Disks = append(d.Devices.Disks, libvirtxml.DomainDisk{
			Device: "disk", Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "qcow2"},
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}},
			Target: &libvirtxml.DomainDiskTarget{Dev: fmt.Sprintf("%s%c", letters, 'a'+rune(i)), Bus: bus},
		})
		if i < len(p.Disks) {
			d.Devices.Disks[i].Serial, d.Devices.Disks[i].WWN = p.Disks[i].Serial, strings.TrimPrefix(p.Disks[i].WWN, "0x")
		}
	}
	if firmware != nil {
		d.OS.Loader = &libvirtxml.DomainLoader{Path: firmware.Code, Readonly: "yes", Type: "pflash"}
		if firmware.Variables != "" { // else libvirt makes them
			d.OS.NVRam = &libvirtxml.DomainNVRam{NVRam: firmware.Variables}
		}
	}
	first := 'a' // letter of the first CD
	if bus == "scsi" {
		first += rune(len(disks))
	}
	for i, path := range cdroms {
		d.Devices.Disks = append(d.Devices.Disks, libvirtxml.DomainDisk{
			Device: "cdrom", Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "raw"},
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}},
			Target: &libvirtxml.DomainDiskTarget{Dev: fmt.Sprintf("sd%c", first+rune(i)), Bus: "scsi"}, ReadOnly: &libvirtxml.DomainDiskReadOnly{},
		})
	}
	if len(cdroms) > 0 || bus == "scsi" { // libvirt's own choice is one without a driver in Linux for clouds
		d.Devices.Controllers = append(d.Devices.Controllers, libvirtxml.DomainController{Type: "scsi", Index: new(uint), Model: "virtio-scsi"})
	}
	for _, n := range p.Cards() {
		nic, err := toInterface(&n)
		if err != nil {
			return "", err
		}
		d.Devices.Interfaces = append(d.Devices.Interfaces, nic)
	}
	if p.VM.Screen { // libvirt adds what draws it
		d.Devices.Graphics = []libvirtxml.DomainGraphic{{VNC: &libvirtxml.DomainGraphicVNC{Port: -1, AutoPort: "yes", Listen: "127.0.0.1"}}}
	}
	if p.VM.OwnAgent() {
		d.Devices.Channels = []libvirtxml.DomainChannel{{
			Source: &libvirtxml.DomainChardevSource{UNIX: &libvirtxml.DomainChardevSourceUNIX{}},
			Target: &libvirtxml.DomainChannelTarget{VirtIO: &libvirtxml.DomainChannelTargetVirtIO{Name: agent.Port}},
		}}
	}
	if p.VM.RebootCrashed() { // the devices that the VM knows
		d.Devices.Panics = []libvirtxml.DomainPanic{{Model: "isa"}}
		d.Devices.Watchdogs = []libvirtxml.DomainWatchdog{{Model: "i6300esb", Action: "reset"}}
	}
	if qmp.HasEntropyDevice(p.VM.Args) {
		backend := &libvirtxml.DomainRNGBackend{Random: &libvirtxml.DomainRNGBackendRandom{Device: "/dev/urandom"}}
		d.Devices.RNGs = []libvirtxml.DomainRNG{{Model: "virtio", Backend: backend}}
	}
	text, err := d.Marshal()
	return text + "\n", err
}

// unknownToLibvirt are flags against speculation attacks that colod gives a VM, and with which
// Debian 12's libvirt would refuse to start the domain.
var unknownToLibvirt = strings.Fields(`flush-l1d bhi-ctrl sbdr-ssdp-no fbsdp-no psdp-no fb-clear bhi-no pbrsb-no
	gds-no rfds-no rfds-clear its-no`)

// toCPU is the processor that QEMU knows as "MODEL,+FEATURE,-FEATURE".
func toCPU(text string) *libvirtxml.DomainCPU {
	model, flags, _ := strings.Cut(text, ",")
	cpu := &libvirtxml.DomainCPU{Mode: "custom", Match: "exact", Model: &libvirtxml.DomainCPUModel{Value: model, Fallback: "allow"}}
	if model == "host" || model == "max" {
		cpu = &libvirtxml.DomainCPU{Mode: "host-passthrough"}
	}
	for flag := range strings.SplitSeq(flags, ",") {
		name, value, _ := strings.Cut(flag, "=")
		policy := "require"
		if strings.HasPrefix(name, "-") || value == "off" {
			policy = "disable"
		}
		name = strings.TrimLeft(name, "+-")
		isFeature := name != "" && name != "enforce" && !strings.HasPrefix(name, "hv") && slices.Contains([]string{"", "on", "off"}, value)
		if isFeature && !slices.Contains(unknownToLibvirt, name) {
			cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature{Policy: policy, Name: name})
		}
	}
	return cpu
}

// toHyperV are the features of [hyperV].
func toHyperV() *libvirtxml.DomainFeatureHyperV {
	on := libvirtxml.DomainFeatureState{State: "on"}
	return &libvirtxml.DomainFeatureHyperV{
		Mode: "custom", Relaxed: &on, VAPIC: &on, Spinlocks: &libvirtxml.DomainFeatureHyperVSpinlocks{DomainFeatureState: on, Retries: 0x1fff},
		VPIndex: &on, Runtime: &on, Synic: &on, STimer: &libvirtxml.DomainFeatureHyperVSTimer{DomainFeatureState: on}, Frequencies: &on,
		TLBFlush: &libvirtxml.DomainFeatureHyperVTLBFlush{DomainFeatureState: on}, IPI: &on,
	}
}

// NotInDomain lists what a VM has under colod, and the domain of ToDomain lacks, at least with some
// versions of libvirt.
func NotInDomain(p *config.Pair) (all []string) {
	for i, n := range p.Cards() {
		if len(n.VLAN) > 0 {
			all = append(all, fmt.Sprintf("VLAN %s of network card %d needs libvirt 11 on bridge %s, and an older libvirt refuses to start the VM: then replace <vlan> by a bridge of that VLAN", n.VLAN, i+1, n.Bridge))
		}
	}
	var args []string
	scratch := &libvirtxml.Domain{OS: &libvirtxml.DomainOS{}, CPU: &libvirtxml.DomainCPU{}, VCPU: &libvirtxml.DomainVCPU{}}
	for i := 0; i < len(p.VM.Args); i++ {
		a, both := p.VM.Args[i], p.VM.Args[i:min(i+2, len(p.VM.Args))]
		isScreen := p.VM.Screen && a == "-device" && (slices.Contains(both, qmp.BochsDisplay) || slices.Contains(both, qmp.RAMDisplay))
		if a == "-rtc" || isScreen || qmp.HasEntropyDevice(both) || len(both) == 2 && exportIdentity(scratch, a, both[1]) {
			i++
		} else {
			args = append(args, a)
		}
	}
	if len(args) > 0 {
		all = append(all, fmt.Sprintf("the arguments of vm.args are not in the domain: %s", strings.Join(args, " ")))
	}
	return all
}

// toVLAN returns nil for a card without VLANs. libvirt has no ranges, so it gets each number.
func toVLAN(all config.VLANs) *libvirtxml.DomainInterfaceVLan {
	switch {
	case len(all) == 0:
		return nil
	case len(all) == 1 && all[0].Untagged:
		return &libvirtxml.DomainInterfaceVLan{Tags: []libvirtxml.DomainInterfaceVLanTag{{ID: uint(all[0].First)}}}
	}
	trunk := &libvirtxml.DomainInterfaceVLan{Trunk: "yes"}
	for _, r := range all {
		for id := r.First; id <= r.Last; id++ {
			tag := libvirtxml.DomainInterfaceVLanTag{ID: uint(id)}
			if r.Untagged {
				tag.NativeMode = "untagged"
			}
			trunk.Tags = append(trunk.Tags, tag)
		}
	}
	return trunk
}

func toInterface(n *config.Network) (libvirtxml.DomainInterface, error) {
	nic := libvirtxml.DomainInterface{
		MAC:    &libvirtxml.DomainInterfaceMAC{Address: n.HardwareAddr().String()},
		Source: &libvirtxml.DomainInterfaceSource{Bridge: &libvirtxml.DomainInterfaceSourceBridge{Bridge: n.Bridge}},
		Model:  &libvirtxml.DomainInterfaceModel{Type: cmp.Or(n.Model, "virtio")},
	}
	if n.MTU != 0 {
		nic.MTU = &libvirtxml.DomainInterfaceMTU{Size: uint(n.MTU)}
	}
	nic.VLan = toVLAN(n.VLAN)
	if n.Isolated {
		nic.PortOptions = &libvirtxml.DomainInterfacePortOptions{Isolated: "yes"}
	}
	if n.PCI != "" {
		var domain, bus, slot, function uint
		if _, err := fmt.Sscanf(n.PCI, "%x:%x.%x", &bus, &slot, &function); err != nil {
			bus = 0
			if _, err := fmt.Sscanf(n.PCI, "%x.%x", &slot, &function); err != nil {
				return nic, fmt.Errorf("network.pci %q is no place on a PCI bus", n.PCI)
			}
		}
		nic.Address = &libvirtxml.DomainAddress{PCI: &libvirtxml.DomainAddressPCI{Domain: &domain, Bus: &bus, Slot: &slot, Function: &function}}
	}
	return nic, nil
}
