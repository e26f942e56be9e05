package vmimport

import (
	"fmt"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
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
