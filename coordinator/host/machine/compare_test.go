package machine

import (
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/qmp"
)

// TestCompareVM: what fits has no misfit; each thing that does not is named,
// with where it was read and a cure.
func TestCompareVM(t *testing.T) {
	machine := func() *qmp.Machine {
		return &qmp.Machine{
			Version: qmp.Version{Major: 7, Minor: 2, Micro: 22}, Type: "pc-i440fx-7.2", Memory: 256 << 20, CPUs: 1,
			Devices: []qmp.Device{
				{Type: "virtio-net-pci", At: "pci.0 02.0", Props: map[string]string{"mac": `"52:54:00:12:34:56"`, "guest_announce": "false"}},
				{Type: "isa-serial", At: "#0", Props: map[string]string{"index": "0"}},
			},
			Blocks: []qmp.RAMBlock{{Name: "pc.ram", Size: 256 << 20}},
		}
	}
	p := &config.Pair{Name: "guest1", VM: config.VM{QEMU: "qemu-system-x86_64", Env: map[string]string{"LD_PRELOAD": "/shim.so"}}}
	fits := func() *Running {
		return &Running{
			Machine: machine(), Status: "running", COLO: "none",
			Process: qmp.Process{PID: 7, Taps: []string{"vnet0"}, Env: []string{"LD_PRELOAD=/shim.so"}},
		}
	}
	if got := Compare(p, fits(), machine()); len(got) > 0 {
		t.Fatalf("what fits does not: %v", got)
	}
	off := fits()
	off.Process.Args = []string{"qemu", "-accel", "kvm,dirty-ring-size=0", "-device", "x,dirty-ring-size=1"}
	if got := Compare(p, off, machine()); len(got) > 0 {
		t.Fatalf("a VM without a dirty ring does not fit: %v", got)
	}
	started := fits() // by colod, and let go since
	started.Process.Env = []string{"LD_PRELOAD=/shim.so:/usr/lib/libjemalloc.so.2"}
	if got := Compare(p, started, machine()); len(got) > 0 {
		t.Fatalf("a VM that colod started does not fit: %v", got)
	}
	for _, c := range []struct {
		name  string
		spoil func(*Running)
		what  string
	}{
		{"QEMU", func(f *Running) { f.Machine.Version.Micro = 1 }, "it runs in QEMU 7.2.1"},
		{"machine", func(f *Running) { f.Machine.Type = "pc-q35-7.2" }, "the machine is pc-q35-7.2"},
		{"memory", func(f *Running) { f.Machine.Memory = 512 << 20 }, "512 MiB"},
		{"processors", func(f *Running) { f.Machine.CPUs = 2 }, "2 processors"},
		{"accelerator", func(f *Running) { f.Machine.KVM = true }, "KVM is on"},
		{"property", func(f *Running) { f.Machine.Devices[0].Props["guest_announce"] = "true" }, "guest_announce of the virtio-net-pci at pci.0 02.0 is true"},
		{"other device", func(f *Running) { f.Machine.Devices[0].Type = "e1000" }, "a e1000, and the configuration makes a virtio-net-pci"},
		{"missing device", func(f *Running) { f.Machine.Devices = f.Machine.Devices[:1] }, "no isa-serial at #0"},
		{"further device", func(f *Running) {
			f.Machine.Devices = append(f.Machine.Devices, qmp.Device{Type: "virtio-balloon-pci", At: "pci.0 03.0"})
		}, "a virtio-balloon-pci at pci.0 03.0"},
		{"ROM", func(f *Running) {
			f.Machine.Blocks = append(f.Machine.Blocks, qmp.RAMBlock{Name: "0000:00:02.0/virtio-net-pci.rom", Size: 1 << 18})
		}, "memory block 0000:00:02.0/virtio-net-pci.rom"},
		{"disk", func(f *Running) {
			f.Disks = []foreignDisk{{Device: "vda", Node: "#block1", Driver: "qcow2", File: "/g.qcow2", Writable: true}}
		}, "the VM writes to /g.qcow2"},
		{"paused", func(f *Running) { f.Status = "paused" }, "it is paused"},
		{"COLO", func(f *Running) { f.COLO = "primary" }, "in COLO already"},
		{"migration", func(f *Running) { f.Moving = "active" }, "being migrated"},
		{"blocked", func(f *Running) { f.Blocked = []string{"a 9p mount"} }, "a 9p mount"},
		{"filter", func(f *Running) { f.Objects = []string{"filter-dump"} }, "filter-dump"},
		{"dirty ring", func(f *Running) { f.Process.Args = []string{"qemu", "-accel", "kvm,dirty-ring-size=4096"} }, "logs changed memory in a ring"},
		{"vhost", func(f *Running) { f.Process.VHost = true }, "vhost-net"},
		{"VLAN", func(f *Running) {
			f.Ports = map[string]*Port{"vnet0": {VLAN: config.VLANs{{First: 100, Last: 100, Untagged: true}}}}
		}, "the VM's VLAN is 100, and the configuration names none"},
		{"isolated", func(f *Running) { f.Ports = map[string]*Port{"vnet0": {Isolated: true}} }, "is isolated, and would not be after a takeover"},
		{"two taps", func(f *Running) { f.Process.Taps = []string{"a", "b"} }, "2 taps"},
		{"rights", func(f *Running) { f.Process.Deny = []string{"send it a signal: EPERM"} }, "colod may not send it a signal"},
		{"environment", func(f *Running) { f.Process.Env = []string{"PATH=/bin"} }, "LD_PRELOAD"},
		{"preloaded", func(f *Running) { f.Process.Env = []string{"LD_PRELOAD=/usr/lib/libjemalloc.so.2"} }, "LD_PRELOAD"},
	} {
		f := fits()
		c.spoil(f)
		got := Compare(p, f, machine())
		if !slices.ContainsFunc(got, func(m api.Misfit) bool { return strings.Contains(m.What, c.what) && m.Read != "" && m.Cure != "" }) {
			t.Errorf("%s: %q is not among %v", c.name, c.what, got)
		}
	}
}

// A read-only disk that the configuration does not know does no harm.
func TestCompareDisksReadOnly(t *testing.T) {
	p := &config.Pair{}
	if got := compareDisks(p, []foreignDisk{{Device: "cd", Node: "#block0", File: "/cd.iso"}}, ""); len(got) > 0 {
		t.Errorf("%v", got)
	}
}

// TestCompareCards: a VM with several network cards fits by their MAC addresses, on whichever taps
// they are, and each of its ports is compared with its own card.
func TestCompareCards(t *testing.T) {
	p := &config.Pair{Networks: []config.Network{{MAC: "52:54:00:12:34:56"}, {MAC: "52:54:00:12:34:57"}}}
	machine := &qmp.Machine{Version: qmp.Version{Major: 7, Minor: 2, Micro: 22}}
	got := &Running{
		Machine: machine, Status: "running", COLO: "none", Process: qmp.Process{Taps: []string{"vnet0", "vnet1"}},
		Taps:  map[string]string{"52:54:00:12:34:56": "vnet1", "52:54:00:12:34:57": "vnet0"},
		Ports: map[string]*Port{"vnet0": {Isolated: true}, "vnet1": {}},
	}
	if taps := got.CardTaps(p); !slices.Equal(taps, []string{"vnet1", "vnet0"}) {
		t.Errorf("the taps are %q", taps)
	}
	if all := Compare(p, got, machine); len(all) != 1 || !strings.Contains(all[0].Cure, "networks[1].isolated") {
		t.Errorf("an isolated port: %v", all)
	}
	got.Taps = map[string]string{"52:54:00:12:34:56": "vnet1", "52:54:00:99:99:99": "vnet0"}
	if all := Compare(p, got, machine); len(all) != 1 || !strings.Contains(all[0].Cure, "MAC addresses") {
		t.Errorf("another address: %v", all)
	}
	got.Process.Taps = got.Process.Taps[:1]
	if all := Compare(p, got, machine); len(all) != 1 || !strings.Contains(all[0].What, "the configuration has 2 network cards") {
		t.Errorf("one card only: %v", all)
	}
}

// TestComparePort: a VM's VLANs are compared by what they are, not by how they are written.
func TestComparePort(t *testing.T) {
	p := &config.Pair{Network: config.Network{VLAN: config.VLANs{{First: 10, Last: 12}, {First: 5, Last: 5, Untagged: true}}, Isolated: true}}
	same := &Port{VLAN: config.VLANs{{First: 5, Last: 5, Untagged: true}, {First: 10, Last: 10}, {First: 11, Last: 12}}}
	if got := comparePort(&p.Network, "network", same); len(got) > 0 {
		t.Errorf("%v", got)
	}
	if got := comparePort(&p.Network, "network", nil); len(got) > 0 {
		t.Errorf("a tap that is no port: %v", got)
	}
	if got := comparePort(&p.Network, "network", &Port{}); len(got) != 1 || !strings.Contains(got[0].What, "the configuration names [10-12, 5 untagged]") {
		t.Errorf("%v", got)
	}
}

// TestCompareDiskSizes: a replicated disk that is too small is enlarged once the VM is colod's;
// every other size is a misfit.
func TestCompareDiskSizes(t *testing.T) {
	for _, c := range []struct {
		kind string
		size int64 // of the running VM's disk; the configuration has 2 GiB
		want string
	}{
		{"replicated", 1 << 30, ""}, {"replicated", 2 << 30, ""}, {"replicated", 3 << 30, "set its size in disks to 3G"}, {"shared", 1 << 30, "set its size in disks to 1G"},
	} {
		p := &config.Pair{Disks: []config.Disk{{Path: "/i/a", Format: "raw", Size: 2 << 30, Kind: c.kind}}}
		got := compareDisks(p, []foreignDisk{{Node: "colod-disk0", Writable: c.kind == "replicated", Size: c.size}}, "")
		if len(got) != min(1, len(c.want)) || len(got) > 0 && !strings.Contains(got[0].Cure, c.want) {
			t.Errorf("%s of %d bytes: %v, want %q", c.kind, c.size, got, c.want)
		}
	}
}
