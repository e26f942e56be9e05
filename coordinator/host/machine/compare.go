package machine

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/util/termsafe"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file compares a running VM that another program has started with the VM's configuration.
// colod can adopt the VM only if a secondary that is made from the configuration fits it. Each
// difference is reported with where it was read, and how to fix it.

// misfit describes one difference: what differs, the query or file from which that was read, and
// the cure, which is how to fix it.
func misfit(what, read, cure string) api.Misfit {
	return api.Misfit{What: what, Read: read, Cure: cure}
}

// Running is all that colod knows of a running VM that another program has started.
type Running struct {
	Machine *qmp.Machine
	Process qmp.Process
	Status  string   // QEMU's run state
	COLO    string   // QEMU's COLO mode
	Moving  string   // status of a migration, "" for none
	Blocked []string // why QEMU refuses to migrate it
	Objects []string // types of its user-made objects
	Disks   []foreignDisk
	MayTap  error             // why colod cannot reach the VM's tap; nil if it can
	Taps    map[string]string // taps by MAC address; only for a VM with several network cards
	Ports   map[string]*Port  // its taps on bridges, by name
	// LateTimers is set if the VM may run its timers by the processor's time stamp counter.
	LateTimers bool
	// Variables is the configured file of the VM's UEFI variables; "" for a VM without UEFI.
	Variables string
}

// CardTaps returns the taps of the VM's network cards, in the order of the cards; nil unless each
// card's tap is known.
func (r *Running) CardTaps(p *config.Pair) []string {
	cards := p.Cards()
	if len(r.Process.Taps) != len(cards) {
		return nil
	}
	if len(cards) == 1 {
		return r.Process.Taps
	}
	var taps []string
	for _, n := range cards {
		tap := r.Taps[n.HardwareAddr().String()]
		if tap == "" {
			return nil
		}
		taps = append(taps, tap)
	}
	return taps
}

// Port is the VM's port on a bridge.
type Port struct {
	VLAN     config.VLANs // nil: the VLAN that every new port gets
	Isolated bool
}

// foreignDisk is one block device of a running VM.
type foreignDisk struct {
	Device   string `json:"device"` // QOM path or name of the device
	Node     string `json:"node"`   // the block node to which the device is attached
	Driver   string `json:"driver"`
	File     string `json:"file"`
	Writable bool   `json:"writable"`
	Size     int64  `json:"size"` // bytes
}

// Compare lists how a running VM differs from its configuration. want is the machine that the
// configuration produces, and so the machine of the secondary.
func Compare(p *config.Pair, got *Running, want *qmp.Machine) []api.Misfit {
	var all []api.Misfit
	bad := func(read, cure, what string, args ...any) {
		all = append(all, api.Misfit{What: fmt.Sprintf(what, args...), Read: read, Cure: cure})
	}
	m := got.Machine
	if m.Version != want.Version {
		bad("QMP greeting", "set vm.qemu to the program that runs it, on both hosts, or start the VM with "+p.VM.QEMU,
			"it runs in QEMU %s, and %s is QEMU %s", m.Version, p.VM.QEMU, want.Version)
	}
	if s, why := m.Version.Support(); s == qmp.Unsupported {
		bad("QMP greeting", "use another QEMU", "%s", why)
	}
	if m.Type != want.Type {
		bad("qom-get /machine type", "set vm.machine to "+m.Type+" on both hosts, or start the VM with the other",
			"the machine is %s, and the configuration makes %s", m.Type, want.Type)
	}
	if m.KVM != want.KVM {
		bad("query-kvm", "set vm.accel", "KVM is %s, and %s with the configuration", onOff(m.KVM), onOff(want.KVM))
	}
	if m.Memory != want.Memory {
		bad("query-memory-size-summary", fmt.Sprintf("set vm.memory to %dM on both hosts", m.Memory>>20), "the VM has %d MiB of memory, and %d MiB in the configuration", m.Memory>>20, want.Memory>>20)
	}
	if m.CPUs != want.CPUs {
		bad("query-cpus-fast", fmt.Sprintf("set vm.smp to %d on both hosts", m.CPUs), "the VM has %d processors, and %d in the configuration", m.CPUs, want.CPUs)
	}
	all = append(all, compareDevices(m.Devices, want.Devices)...)
	all = append(all, compareBlocks(m.Blocks, want.Blocks)...)
	all = append(all, compareDisks(p, got.Disks, got.Variables)...)
	all = append(all, compareCDROMs(p, got.Disks)...)
	all = append(all, compareProcess(p, got)...)
	for i, tap := range got.CardTaps(p) {
		all = append(all, comparePort(&p.Cards()[i], p.CardKey(i), got.Ports[tap])...)
	}
	return all
}

// comparePort lists the settings that the VM's bridge port would lack on another host after a
// takeover. key is the network card's key in the VM's configuration.
func comparePort(n *config.Network, key string, got *Port) (all []api.Misfit) {
	if got == nil {
		return nil
	}
	switch {
	case n.VLAN.Equal(got.VLAN):
	case len(got.VLAN) == 0:
		all = append(all, misfit("the VM is in the VLAN of the bridge's new ports, and the configuration names "+n.VLAN.String(), "bridge vlan",
			"remove "+key+".vlan on all hosts, or give the tap this VLAN (bridge vlan add)"))
	default:
		has := "names none"
		if len(n.VLAN) > 0 {
			has = "names " + n.VLAN.String()
		}
		all = append(all, misfit("the VM's VLAN is "+got.VLAN.String()+", and the configuration "+has, "bridge vlan",
			"set "+key+".vlan to "+got.VLAN.String()+" on all hosts"))
	}
	if got.Isolated && !n.Isolated {
		all = append(all, misfit("the VM's port on the bridge is isolated, and would not be after a takeover", "bridge -d link",
			"set "+key+".isolated to true on all hosts"))
	}
	return all
}

func onOff(b bool) string {
	if b {
		return "on"
	}
	return "off"
}

// compareDevices looks for devices that only one side has, and for properties
// that differ.
func compareDevices(got, want []qmp.Device) []api.Misfit {
	const read = "qom-list and qom-get below /machine"
	// A place that begins with # is only a number, which needs the device's type to be unique.
	key := func(d qmp.Device) string {
		if strings.HasPrefix(d.At, "#") {
			return d.Type + " " + d.At
		}
		return d.At
	}
	have, wanted := map[string]qmp.Device{}, map[string]qmp.Device{}
	for _, d := range got {
		have[key(d)] = d
	}
	for _, d := range want {
		wanted[key(d)] = d
	}
	var all []api.Misfit
	for _, k := range slices.Sorted(maps.Keys(wanted)) {
		w := wanted[k]
		h, there := have[k]
		switch {
		case !there:
			all = append(all, misfit(fmt.Sprintf("it has no %s at %s, as the configuration makes one", w.Type, w.At), read,
				"start the VM with the device, or remove it from the VM's configuration"))
		case h.Type != w.Type:
			all = append(all, misfit(fmt.Sprintf("at %s it has a %s, and the configuration makes a %s there", w.At, h.Type, w.Type), read,
				"give the devices the same addresses: -device ...,addr= in the VM's command line, or in vm.args"))
		default:
			all = append(all, compareProps(h, w)...)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(have)) {
		if h := have[k]; wanted[k].Type == "" {
			all = append(all, misfit(fmt.Sprintf("it has a %s at %s, and the configuration makes none", h.Type, h.At), read,
				"start the VM without the device, or add it to vm.args on both hosts: a -device "+h.Type+" item"))
		}
	}
	return all
}

func compareProps(got, want qmp.Device) []api.Misfit {
	var all []api.Misfit
	for _, name := range slices.Sorted(maps.Keys(want.Props)) {
		h, there := got.Props[name]
		if w := want.Props[name]; there && h != w {
			all = append(all, misfit(
				fmt.Sprintf("%s of the %s at %s is %s, and %s in the configuration", name, got.Type, got.At, h, w),
				"qom-get of "+name,
				fmt.Sprintf("start the VM with -global %s.%s=%s, or set the other value in vm.args", got.Type, name, strings.Trim(w, `"`)),
			))
		}
	}
	return all
}

// compareBlocks compares the memory blocks of the migration stream. A block that the other QEMU
// lacks makes the copy to the secondary fail.
func compareBlocks(got, want []qmp.RAMBlock) []api.Misfit {
	const read, cure = "info ramblock", "it follows from machine, memory and devices; a ROM from romfile= of its device"
	have := map[string]uint64{}
	for _, b := range got {
		have[b.Name] = b.Size
	}
	var all []api.Misfit
	for _, w := range want {
		switch size, there := have[w.Name]; {
		case !there:
			all = append(all, misfit(fmt.Sprintf("it has no memory block %s, as the configuration makes one", w.Name), read, cure))
		case size != w.Size:
			all = append(all, misfit(fmt.Sprintf("its memory block %s has %d bytes, and %d in the configuration", w.Name, size, w.Size), read, cure))
		}
		delete(have, w.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		all = append(all, misfit(fmt.Sprintf("it has the memory block %s, and the configuration makes none", name), read, cure))
	}
	return all
}

// compareDisks checks that the VM has the configured disks, and that it writes to no disk that is
// not replicated. variables is the configured file of the UEFI variables, or "".
func compareDisks(p *config.Pair, got []foreignDisk, variables string) []api.Misfit {
	const read = "query-block"
	var all []api.Misfit
	byNode := map[string]foreignDisk{}
	for _, d := range got {
		byNode[d.Node] = d
	}
	isConfigured := map[string]bool{}
	for i, d := range p.Disks {
		node := disk.Name(i)
		isConfigured[node] = true
		h, there := byNode[node]
		switch {
		case !there:
			all = append(all, misfit(fmt.Sprintf("disk %d (%s) of the configuration is not there: no device is on the block node %s", i, d.Path, node), read,
				"start the VM with the -blockdev and -device arguments that colod adopt --arguments prints"))
		// A replicated disk may be smaller than configured, because colod enlarges it.
		case h.Size > int64(d.Size), h.Size < int64(d.Size) && d.Kind != string(disk.Replicated):
			all = append(all, misfit(fmt.Sprintf("disk %d has %d bytes, and %d in the configuration", i, h.Size, int64(d.Size)), read,
				"set its size in disks to "+config.Size(h.Size).String()+" on all hosts"))
		case h.Writable != (d.Kind == string(disk.Replicated)):
			all = append(all, misfit(fmt.Sprintf("disk %d is %s, and %s in the configuration", i, writable(h.Writable), d.Kind), read, "set its kind, or start the VM with the other"))
		}
	}
	for _, h := range got {
		if isConfigured[h.Node] || !h.Writable {
			continue
		}
		if strings.HasPrefix(h.Device, flash) { // its content is a part of the VM's memory
			if h.File != variables {
				all = append(all, misfit(fmt.Sprintf("it keeps its UEFI variables in %s, and the configuration in %s", h.File, cmp.Or(variables, "none")), read,
					"set vm.firmware to uefi on all hosts, and vm.nvram to "+h.File+" on this one"))
			}
			continue
		}
		all = append(all, misfit(
			fmt.Sprintf("the VM writes to %s (device %s, block node %s, driver %s), which is not under a replication layer: the other host would not have what is written",
				h.File, h.Device, h.Node, h.Driver), read,
			"list it in disks and start the VM with the -blockdev and -device arguments that colod adopt --arguments prints; a disk cannot be put under a layer while the VM uses it",
		))
	}
	return all
}

// flash begins the names of the firmware's memory, to which UEFI writes its variables.
const flash = "/machine/system.flash"

func writable(b bool) string {
	if b {
		return "writable"
	}
	return "read only"
}

// compareProcess checks what is not a part of the virtual machine: QEMU's state, its taps and
// environment, and colod's access to the process.
func compareProcess(p *config.Pair, got *Running) []api.Misfit {
	var all []api.Misfit
	bad := func(read, cure, what string, args ...any) {
		all = append(all, api.Misfit{What: fmt.Sprintf(what, args...), Read: read, Cure: cure})
	}
	proc := fmt.Sprintf("/proc/%d", got.Process.PID)
	if got.Status != "running" {
		bad("query-status", "resume the VM", "the VM does not run: it is %s", got.Status)
	}
	if got.COLO != "none" {
		bad("query-colo-status", "end what protects it now", "it is in COLO already, as %s", got.COLO)
	}
	switch got.Moving {
	case "", "none", "completed", "failed", "cancelled":
	default:
		bad("query-migrate", "wait for the end of the migration", "it is being migrated: %s", got.Moving)
	}
	for _, why := range got.Blocked {
		bad("query-migrate", "start the VM without what blocks migration", "QEMU refuses to copy it: %s", why)
	}
	for _, o := range got.Objects {
		if strings.HasPrefix(o, "filter-") || o == "colo-compare" {
			bad("qom-list /objects", "take the object out with object-del", "QEMU has a %s in the VM's network", o)
		}
	}
	if got.Process.DirtyRing() {
		bad(proc+"/cmdline", "start the VM without dirty-ring-size (libvirt: without <dirty-ring> in <features><kvm>)",
			"its KVM logs changed memory in a ring, and QEMU ends such a VM at the first checkpoint")
	}
	for _, why := range got.Process.Deny {
		bad(proc, "run QEMU and colod as the same user, or give colod CAP_KILL, CAP_SYS_PTRACE and CAP_DAC_READ_SEARCH (docs/existing-vms.md)",
			"colod may not %s", why)
	}
	// The checks of the taps need access to the process, whose lack was reported above.
	if len(got.Process.Deny) == 0 {
		switch cards := len(p.Cards()); {
		case cards > 1 && len(got.Process.Taps) != cards:
			bad(proc+"/fd", "start the VM with one NIC per item of networks, each on a tap of its own with one queue", "it has %d taps open (%s), and the configuration has %d network cards",
				len(got.Process.Taps), termsafe.List(got.Process.Taps), cards)
		case cards > 1 && got.CardTaps(p) == nil:
			bad("info network", "start the VM with the MAC addresses of networks", "it has network cards with the addresses %s, and the configuration has others", termsafe.List(slices.Sorted(maps.Keys(got.Taps))))
		case len(got.Process.Taps) != cards:
			bad(proc+"/fd", "start the VM with one NIC on one tap with one queue", "it has %d taps open (%s), and one is possible", len(got.Process.Taps), termsafe.List(got.Process.Taps))
		case got.MayTap != nil:
			bad("pidfd_getfd", "run QEMU and colod as the same user, or give colod CAP_SYS_PTRACE", "the file descriptor of its tap cannot be reached: %v", got.MayTap)
		}
		if got.Process.VHost {
			bad(proc+"/fd", "start the VM with vhost=off (libvirt: <driver name='qemu'/> in the interface)", "the kernel's vhost-net carries its frames, and a checkpoint cannot hold them")
		}
	}
	for _, k := range slices.Sorted(maps.Keys(p.VM.Env)) {
		if got.Process.Env != nil && !hasVariable(got.Process.Env, k, p.VM.Env[k]) {
			bad(proc+"/environ", "start the VM with it (libvirt: <qemu:env name='"+k+"' value='...'/>), or take it out of vm.env",
				"vm.env has %s, and it was started without it or with another value", k)
		}
	}
	return all
}

// hasVariable reports whether a process was started with an environment variable of this value.
// LD_PRELOAD may list further libraries, because colod adds an allocator there when it starts QEMU.
func hasVariable(env []string, name, value string) bool {
	if name != "LD_PRELOAD" {
		return slices.Contains(env, name+"="+value)
	}
	libraries := func(list string) []string {
		// The separators are those of ld.so(8).
		return strings.FieldsFunc(list, func(r rune) bool { return r == ':' || r == ' ' })
	}
	for _, e := range env {
		if list, ok := strings.CutPrefix(e, name+"="); ok {
			have := libraries(list)
			return !slices.ContainsFunc(libraries(value), func(l string) bool { return !slices.Contains(have, l) })
		}
	}
	return false
}
