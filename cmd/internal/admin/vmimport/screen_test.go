package vmimport

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/qmp"
	"colod/qmp/disk"
)

func TestDomainKeepsItsScreen(t *testing.T) {
	const domain = `<domain type='kvm'><name>web1</name><memory unit='MiB'>512</memory><os><type machine='pc'>hvm</type></os>
<features><acpi/>%s</features><devices><disk type='file'><source file='/srv/web1.img'/><target dev='vda' bus='virtio'/></disk>
<interface type='bridge'><source bridge='br0'/></interface>%s</devices></domain>`
	for _, c := range []struct {
		features, devices string
		want              bool
		note              string
	}{
		{"", "", false, ""},
		{"", "<graphics type='vnc'/>", true, ""},
		{"", "<video/>", true, ""},
		{"", "<graphics type='spice'/><video><model type='qxl'/></video>", true, "in place of qxl"},
		{"", "<graphics type='vnc'/><video><model type='none'/></video>", false, ""},
		{"<smm state='off'/>", "", true, "gets a screen"},
	} {
		m, err := FromDomain(fmt.Appendf(nil, domain, c.features, c.devices))
		must.OK(t, err)
		said := strings.Join(m.Differs, "\n")
		if m.Screen != c.want || !strings.Contains(said, c.note) || c.note == "" && strings.Contains(said, "screen") {
			t.Errorf("%+v: screen %t, %s", c, m.Screen, said)
		}
	}
}

func TestProxmoxVMGetsAScreenUnderBIOS(t *testing.T) {
	for _, c := range []struct {
		vga        string
		uefi, want bool
	}{{"", false, true}, {"qxl", true, true}, {"serial0", false, true}, {"none", false, true}, {"serial0", true, false}} {
		m := &Machine{UEFI: c.uefi}
		if m.readDisplay(c.vga); m.Screen != c.want {
			t.Errorf("%+v: screen %t", c, m.Screen)
		}
	}
}

func TestExportWithoutScreenAndSMM(t *testing.T) {
	p, err := config.CheckPair("entry", []byte(`{name: web1, nodes: [{name: a, address: "192.0.2.1:7420"}, {name: b, address: "192.0.2.2:7420"}],
network: {bridge: br0, tap: vm0, mac: "52:54:00:00:00:01"}, vm: {memory: 1G, machine: "pc,smm=off", cpu: "Westmere,+pcid,+bhi-no"}}`))
	must.OK(t, err)
	domain, err := ToDomain(p, nil, nil, nil)
	must.OK(t, err)
	for part, want := range map[string]bool{`machine="pc"`: true, `<smm state="off"`: true, `name="pcid"`: true, "bhi-no": false} {
		if strings.Contains(domain, part) != want {
			t.Errorf("has %s: want %t\n%s", part, want, domain)
		}
	}
}

func TestOnlyAVMThatMayNeedVGAGetsIt(t *testing.T) {
	change := func(m *Machine, f func(*Machine)) *Machine { f(m); return m }
	installer := func() *Machine { return ForNew("vm", "", 1<<30, []string{"/installer.iso"}) }
	for name, c := range map[string]struct {
		m      *Machine
		hasVGA bool
	}{
		"cloud image":          {ForNew("vm", "/debian.qcow2", 0, nil), false},
		"disk image":           {ForImage("vm", "/vm.raw", "raw"), false},
		"installer under UEFI": {change(installer(), func(m *Machine) { m.UEFI = true }), false},
		"no screen so far":     {change(&Machine{}, func(m *Machine) { m.readDisplay("serial0") }), false},
		"installer under BIOS": {installer(), true},
		"old system":           {change(ForImage("vm", "/vm.raw", "raw"), func(m *Machine) { m.Bus = disk.IDE }), true},
		"Windows":              {change(ForImage("vm", "/vm.raw", "raw"), func(m *Machine) { m.Windows = true }), true},
		"VGA so far":           {change(&Machine{}, func(m *Machine) { m.readDisplay("std") }), true},
	} {
		c.m.chooseDisplay(nil)
		if args := c.m.listArgs(); slices.Contains(qmp.ScreenDevice(args), "VGA") != c.hasVGA {
			t.Errorf("%s: %q", name, args)
		}
	}
}
