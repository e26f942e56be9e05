package vmimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/need"
	"colod/qmp"
	"colod/qmp/disk"
	"colod/qmp/qemutest"
)

const domain = `<domain type='kvm' id='3'>
  <name>web 1</name>
  <uuid>4dea22b3-1d52-d8f3-2516-782e98ab3fa0</uuid>
  <memory unit='KiB'>2097152</memory>
  <vcpu placement='static'>2</vcpu>
  <os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <cpu mode='host-passthrough' check='none' migratable='on'/>
  <clock offset='localtime'/>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='DIR/web.qcow2' index='2'/><target dev='sda' bus='sata'/></disk>
    <disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='DIR/data.raw'/><target dev='vdb' bus='virtio'/></disk>
    <disk type='file' device='cdrom'><driver name='qemu' type='raw'/><source file='DIR/seed.iso'/><target dev='sdb' bus='sata'/><readonly/></disk>
    <interface type='bridge'><mac address='52:54:00:AA:bb:cc'/><source bridge='br7'/><vlan><tag id='42'/></vlan><model type='virtio'/><address type='pci' domain='0x0000' bus='0x01' slot='0x00' function='0x0'/></interface>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <channel type='spicevmc'><target type='virtio' name='com.redhat.spice.0'/></channel>
    <graphics type='vnc' port='-1'/>
  </devices>
</domain>
`

// node is the configuration of a host up to its list of VMs.
const node = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
arbiter: {etcd: {endpoints: ['https://198.51.100.3:2379']}}
pairs:
`

var place = Place{Hosts: []config.PairNode{{Name: "a", Address: "198.51.100.1:7420"}, {Name: "b", Address: "198.51.100.2:7420"}}, Bridge: "br0", Taps: []string{"vm0", "vm1", "vm2"}}

func qemu(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
}

// seed is smaller than any disk.
var seed = string(qemutest.MakeCD("a seed for cloud-init\n"))

// images makes web.qcow2, which needs a backing file, and data.raw.
func images(t *testing.T) (dir string) {
	t.Helper()
	need.Programs(t, "qemu-img")
	dir = t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	qemu(t, "qemu-img", "create", "-f", "qcow2", at("base.qcow2"), "64M")
	qemu(t, "qemu-io", "-c", "write -P 5 1M 8M", at("base.qcow2"))
	qemu(t, "qemu-img", "create", "-f", "qcow2", "-b", at("base.qcow2"), "-F", "qcow2", at("web.qcow2"), "100M")
	qemu(t, "qemu-io", "-c", "write -P 7 4M 1M", at("web.qcow2"))
	qemu(t, "qemu-img", "create", "-f", "raw", at("data.raw"), "8M")
	if err := os.WriteFile(at("seed.iso"), []byte(seed), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestThereAndBack imports a libvirt domain with its disks, reads the description as colod does,
// and makes a domain of it again.
func TestThereAndBack(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := images(t)
	m, err := FromDomain([]byte(strings.ReplaceAll(domain, "DIR", dir)))
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Fill(t.Context(), filepath.Join(dir, "colod")); err != nil {
		t.Fatal(err)
	}
	shares := 0
	if err := os.Mkdir(filepath.Join(dir, "colod"), 0o750); err != nil {
		t.Fatal(err)
	}
	owner := os.Geteuid()
	if owner == 0 { // only root can give a directory away
		owner = 12345
		if err := os.Chown(filepath.Join(dir, "colod"), owner, owner); err != nil {
			t.Fatal(err)
		}
	}
	var needs []int64
	for _, d := range m.Disks {
		need, _, err := d.Room(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		needs = append(needs, need)
	}
	for _, d := range m.CDROMs {
		needs = append(needs, d.Size)
	}
	if err := m.CopyDisks(t.Context(), func(d Disk, share float64) {
		if shares++; share < 0 || share > 1 || !slices.Contains(needs, d.Size) {
			t.Errorf("share %f of %d bytes; the copies need %d", share, d.Size, needs)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if shares == 0 {
		t.Error("no progress")
	}
	qemu(t, "qemu-img", "compare", filepath.Join(dir, "web.qcow2"), filepath.Join(dir, "colod", "web-1.qcow2"))
	qemu(t, "qemu-img", "compare", filepath.Join(dir, "data.raw"), filepath.Join(dir, "colod", "web-1-vdb.qcow2"))

	if got, err := os.ReadFile(filepath.Join(dir, "colod", "web-1-cdrom.iso")); err != nil || string(got) != seed {
		t.Errorf("the copy of the CD has %d bytes, want %d: %v", len(got), len(seed), err)
	}

	if st, err := os.Stat(filepath.Join(dir, "colod", "web-1.qcow2")); err != nil || st.Sys().(*syscall.Stat_t).Uid != uint32(owner) {
		t.Errorf("the copy is not of the directory's owner: %v", err)
	}

	text, err := m.Describe(place)
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	p := &c.Pairs[0]
	if p.Name != "web-1" || p.Network.MAC != "52:54:00:aa:bb:cc" || p.Network.Bridge != "br7" || p.Network.PCI != "01:00.0" || len(p.Network.VLAN) != 1 ||
		p.VM.Memory != 2<<30 || p.VM.SMP != 2 || !p.VM.Screen || !p.VM.OwnAgent() || p.VM.Machine != "pc-q35-7.2" || len(p.Disks) != 2 || p.Disks[0].Size != 100<<20 ||
		!reflect.DeepEqual(p.CDROMs, []string{filepath.Join(dir, "colod", "web-1-cdrom.iso")}) {
		t.Errorf("%+v\n%s", p, text)
	}
	for _, want := range []string{"cpu mode", "com.redhat.spice.0", "sda (sata)"} {
		if !strings.Contains(strings.Join(m.Differs, "\n"), want) {
			t.Errorf("%q is not among what differs: %q", want, m.Differs)
		}
	}

	back, err := ToDomain(p, []string{"/srv/web-1.qcow2", "/srv/web-1-vdb.qcow2"}, []string{"/srv/web-1-cdrom.iso"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	again, err := FromDomain([]byte(back))
	if err != nil {
		t.Fatalf("%v\n%s", err, back)
	}
	if again.UUID != m.UUID || !reflect.DeepEqual(again.Cards[0].MAC, m.Cards[0].MAC) || again.Cards[0].PCI != m.Cards[0].PCI || again.Memory != m.Memory || again.SMP != m.SMP ||
		again.Type != m.Type || !again.Agent || !again.Local || len(again.Disks) != 2 || again.Disks[1].Source != "/srv/web-1-vdb.qcow2" ||
		len(again.CDROMs) != 1 || again.CDROMs[0].Source != "/srv/web-1-cdrom.iso" {
		t.Errorf("there and back: %+v\n%s", again, back)
	}
}

// TestExported: a VM keeps its processor and its screen on the way back, and what libvirt cannot
// take over is named.
func TestExported(t *testing.T) {
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+`  - name: web1
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56", vlan: 42}
    vm: {memory: 1G, screen: true, cpu: "CPU", args: [-uuid, 4dea22b3-1d52-d8f3-2516-782e98ab3fa0, -device, virtio-tablet-pci]}
`))
	if err != nil {
		t.Fatal(err)
	}
	p := &c.Pairs[0]
	for cpu, want := range map[string]string{
		"qemu64,+ssse3,aes=on,-svm": `<model fallback="allow">qemu64</model> <feature policy="require" name="ssse3"></feature> ` +
			`<feature policy="require" name="aes"></feature> <feature policy="disable" name="svm"></feature>`,
		"host": `<cpu mode="host-passthrough"></cpu>`,
	} {
		p.VM.CPU = cpu
		text, err := ToDomain(p, nil, nil, nil)
		if flat := strings.Join(strings.Fields(text), " "); err != nil || !strings.Contains(flat, want) || !strings.Contains(flat, `<graphics type="vnc"`) {
			t.Errorf("%s: %v\n%s", cpu, err, text)
		}
	}
	if said := NotInDomain(p); len(said) != 2 || !strings.Contains(said[0], "VLAN 42") || !strings.HasSuffix(said[1], ": -device virtio-tablet-pci") {
		t.Errorf("%q", said)
	}
}

func TestExportedTrunk(t *testing.T) {
	for want, given := range map[string]config.VLANs{
		"[10]":                     {{First: 10, Last: 10}},
		"[20, 21, 22, 5 untagged]": {{First: 20, Last: 22}, {First: 5, Last: 5, Untagged: true}},
	} {
		if got := vlans(toVLAN(given)); got != want {
			t.Errorf("%s becomes %s", given, got)
		}
	}
}

// TestNewest: a user who exports from a host whose disks are old is sent to the other host.
func TestNewest(t *testing.T) {
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+`  - name: web1
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}
    vm: {memory: 1G}
    disks: [{path: /d/web1.qcow2, format: qcow2, size: 1G}]
`))
	if err != nil {
		t.Fatal(err)
	}
	for ledger, want := range map[string]string{
		`{"format":1}`:                          "",
		`{"format":1,"behind":"b"}`:             "older than those of host b, where the VM continued: run the command there",
		`{"format":1,"copying":"x","from":"b"}`: "unfinished copy of those of host b: run the command there",
		`{"format":1,"promoted":true}`:          "shut it down again",
		`{`:                                     "ledger.json",
	} {
		state := t.TempDir()
		if err := os.MkdirAll(filepath.Join(state, "disks", "web1"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(state, "disks", "web1", "ledger.json"), []byte(ledger), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Newest(state, &c.Pairs[0]); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", ledger, err, want)
		}
	}
}

// TestDiskBus: a VM whose disks are called sda, sdb and so on keeps these names, and is told of
// the driver that it needs.
func TestDiskBus(t *testing.T) {
	const controller = "<controller type='scsi' index='0' model='virtio-scsi'/>"
	for _, c := range []struct {
		name, first, second, add string
		scsi                     bool
		differs                  []string
	}{
		{"virtio", "virtio", "virtio", "", false, nil},
		{"virtio-scsi", "scsi", "scsi", controller, true, nil},
		{"another controller", "scsi", "scsi", "", true, []string{"disk sda (scsi) gets another controller", "disk vdb (scsi) gets another controller"}},
		{"SATA and IDE", "sata", "ide", controller, true, []string{"disk sda (sata) gets another controller", "disk vdb (ide) gets another controller"}},
		{"two buses", "sata", "virtio", "", false, []string{"disk sda (sata) becomes /dev/vda"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := strings.Replace(domain, "dev='sda' bus='sata'", "dev='sda' bus='"+c.first+"'", 1)
			text = strings.Replace(text, "dev='vdb' bus='virtio'", "dev='vdb' bus='"+c.second+"'", 1)
			m, err := FromDomain([]byte(strings.Replace(text, "<channel", c.add+"<channel", 1)))
			if err != nil {
				t.Fatal(err)
			}
			var said []string
			for _, d := range m.Differs {
				if strings.HasPrefix(d, "disk ") {
					said = append(said, d)
				}
			}
			ok := (m.Bus == disk.SCSI) == c.scsi && len(said) == len(c.differs)
			for i := range said {
				ok = ok && strings.HasPrefix(said[i], c.differs[i])
			}
			if !ok {
				t.Fatalf("bus %q, differs: %q", m.Bus, said)
			}
			for i := range m.Disks {
				m.Disks[i].Path, m.Disks[i].Size = fmt.Sprintf("/d/%d.qcow2", i), 1<<30
			}
			m.CDROMs = nil
			text, err = m.Describe(place)
			if err != nil {
				t.Fatal(err)
			}
			cfg, err := config.Parse("/etc/colod/colod.yaml", []byte(node+text))
			if err != nil {
				t.Fatalf("%v\n%s", err, text)
			}
			back, err := ToDomain(&cfg.Pairs[0], []string{"/d/0.qcow2", "/d/1.qcow2"}, []string{"/d/cd.iso"}, nil)
			if err != nil {
				t.Fatal(err)
			}
			again, err := FromDomain([]byte(back))
			if err != nil || (again.Bus == disk.SCSI) != c.scsi || strings.Contains(strings.Join(again.Differs, " "), "disk ") || strings.Count(back, `dev="sda"`) != 1 {
				t.Errorf("there and back: %v, %+v\n%s", err, again, back)
			}
		})
	}
}

// TestSeveralCards: each network card keeps its address, its bridge and its place on the bus, there
// and back.
func TestSeveralCards(t *testing.T) {
	second := `<interface type='network'><mac address='52:54:00:aa:bb:cd'/><source network='default'/><mtu size='9000'/><model type='e1000'/><address type='pci' domain='0x0000' bus='0x03' slot='0x00' function='0x0'/></interface>`
	text := strings.Replace(domain, "<channel", second+"<channel", 1)
	text = text[:strings.Index(text, "<disk")] + text[strings.LastIndex(text, "</disk>")+len("</disk>"):] // no images are needed
	text = strings.Replace(text, "<boot dev='hd'/>", "<kernel>/boot/vmlinuz</kernel>", 1)
	m, err := FromDomain([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	said, err := m.Describe(place)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"network card 2 joins a bridge", "network card 2, of model e1000, becomes virtio"} {
		if !strings.Contains(strings.Join(m.Differs, "\n"), want) {
			t.Errorf("%q is not among what differs: %q", want, m.Differs)
		}
	}
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+said))
	if err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	p := &c.Pairs[0]
	cards := p.Cards()
	if len(cards) != 2 || cards[0].Bridge != "br7" || cards[0].PCI != "01:00.0" || cards[0].Tap != "vm0" ||
		cards[1].Bridge != "br0" || cards[1].PCI != "03:00.0" || cards[1].Tap != "vm1" || cards[1].MAC != "52:54:00:aa:bb:cd" || cards[1].MTU != 9000 {
		t.Errorf("%+v\n%s", cards, said)
	}
	back, err := ToDomain(p, nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	again, err := FromDomain([]byte(back))
	if err != nil {
		t.Fatalf("%v\n%s", err, back)
	}
	m.Cards[1].Bridge = "br0" // it had none of the host's
	m.Cards[1].other = false
	if !reflect.DeepEqual(again.Cards, m.Cards) {
		t.Errorf("there and back: %+v\nwant %+v", again.Cards, m.Cards)
	}
}

// TestBootDisk: under colod, a VM boots from its first disk, and has the others in the order of
// their names, as libvirt has them.
func TestBootDisk(t *testing.T) {
	disk := func(name, bus, more string) string {
		return fmt.Sprintf("<disk type='file' device='disk'><source file='/d/%s'/><target dev='%[1]s' bus='%s'/>%s</disk>", name, bus, more)
	}
	for _, c := range []struct {
		name, disks string
		want        []string
		said        string
	}{
		{"as listed", disk("vda", "virtio", "") + disk("vdb", "virtio", ""), []string{"vda", "vdb"}, ""},
		{"not in order", disk("vdc", "virtio", "") + disk("vda", "virtio", "") + disk("vdb", "virtio", ""), []string{"vda", "vdb", "vdc"}, ""},
		{"the second one boots", disk("vda", "virtio", "<boot order='3'/>") + disk("vdb", "virtio", "<boot order='2'/>"), []string{"vdb", "vda"},
			"disk vdb becomes /dev/vda: a VM that mounts by name needs UUIDs in /etc/fstab and its boot loader\n" +
				"disk vda becomes /dev/vdb: a VM that mounts by name needs UUIDs in /etc/fstab and its boot loader"},
	} {
		text := domain[:strings.Index(domain, "<disk")] + c.disks + domain[strings.LastIndex(domain, "</disk>")+len("</disk>"):]
		m, err := FromDomain([]byte(text))
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		var got, said []string
		for _, d := range m.Disks {
			got = append(got, d.Target)
		}
		for _, d := range m.Differs {
			if strings.HasPrefix(d, "disk ") {
				said = append(said, d)
			}
		}
		if !reflect.DeepEqual(got, c.want) || strings.Join(said, "\n") != c.said {
			t.Errorf("%s: %q, want %q; differs %q", c.name, got, c.want, said)
		}
	}
}

// TestNamesWhatIsLost: an import lists each part of the machine that a VM may miss.
func TestNamesWhatIsLost(t *testing.T) {
	for add, want := range map[string]string{
		"<target dev='vdb' bus='virtio'/>":                                                                      "", // as it is
		"<target dev='vdb' bus='virtio'/><serial>WD/42</serial>":                                                `disk vdb loses its number "WD/42"`,
		"<target dev='vdb' bus='virtio'/></disk><serial type='pty'/><serial type='pty'/><disk device='floppy'>": "only the first serial port",
		"<target dev='vdb' bus='virtio'/></disk><vsock model='virtio'/><disk device='floppy'>":                  "vsock",
	} {
		m, err := FromDomain([]byte(strings.Replace(domain, "<target dev='vdb' bus='virtio'/>", add, 1)))
		if err != nil {
			t.Fatal(err)
		}
		said := strings.Join(m.Differs, "\n")
		for _, w := range []string{"serial", "vsock"} {
			if strings.Contains(said, w) != strings.Contains(want, w) {
				t.Errorf("%s: %q, want %q", add, m.Differs, want)
			}
		}
		if !strings.Contains(said, want) {
			t.Errorf("%s: %q, want %q", add, m.Differs, want)
		}
	}
	m, err := FromDomain([]byte(strings.Replace(domain, "<os>", "<sysinfo type='smbios'><system><entry name='serial'>ds=nocloud</entry></system></sysinfo><os>", 1)))
	if err != nil || !strings.Contains(strings.Join(m.Differs, "\n"), "SMBIOS") {
		t.Errorf("%v, %q", err, m.Differs)
	}
}

// TestBridges: a card stays isolated from its neighbours, and leaves a bridge of Open vSwitch,
// which colod cannot use.
func TestBridges(t *testing.T) {
	text := strings.Replace(domain, "<vlan><tag id='42'/></vlan>", "<port isolated='yes'/>", 1)
	m, err := FromDomain([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	m.Disks, m.CDROMs = nil, nil
	said, err := m.Describe(place)
	if err != nil || !strings.Contains(said, "isolated: true") {
		t.Fatalf("%v\n%s", err, said)
	}
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+said))
	if err != nil {
		t.Fatal(err)
	}
	if back, err := ToDomain(&c.Pairs[0], nil, nil, nil); err != nil || !strings.Contains(back, `<port isolated="yes">`) {
		t.Errorf("%v\n%s", err, back)
	}
	m, err = FromDomain([]byte(strings.Replace(domain, "<vlan>", "<virtualport type='openvswitch'/><vlan>", 1)))
	if err != nil || m.Cards[0].Bridge != "" || !strings.Contains(strings.Join(m.Differs, "\n"), "leaves bridge br7, which belongs to Open vSwitch") {
		t.Errorf("%v, %+v", err, m)
	}
}

// TestTexts: a domain is read as people save it.
func TestTexts(t *testing.T) {
	want, err := FromDomain([]byte(domain))
	if err != nil {
		t.Fatal(err)
	}
	wide := []byte{0xff, 0xfe}
	for _, b := range []byte(domain) {
		wide = append(wide, b, 0)
	}
	for name, text := range map[string][]byte{
		"UTF-16, as PowerShell saves it": wide,
		"byte order mark":                []byte("\ufeff" + domain),
		"another declared encoding":      []byte("<?xml version='1.0' encoding='ISO-8859-1'?>\n" + domain),
		"a comment, as in /etc/libvirt":  []byte("<!--\nWARNING\n-->\n\n" + domain),
		"small letters in the unit":      []byte(strings.Replace(domain, "'KiB'>2097152", "'gib'>2", 1)),
	} {
		if !IsDomain(text[:64]) {
			t.Errorf("%s: is taken for a disk image", name)
		}
		if m, err := FromDomain(text); err != nil || !reflect.DeepEqual(m, want) {
			t.Errorf("%s: %v: %+v", name, err, m)
		}
	}
	if IsDomain([]byte("<<< Oracle VM VirtualBox Disk Image >>>\n")) {
		t.Error("an image of VirtualBox is taken for a domain")
	}
}

// TestInUse: what an import would do can be seen while the VM runs. It is shut down for the import
// itself.
func TestInUse(t *testing.T) {
	dir := images(t)
	image := filepath.Join(dir, "web.qcow2")
	pid := filepath.Join(dir, "pid")
	qemu(t, "qemu-system-x86_64", "-S", "-display", "none", "-accel", "tcg", "-drive", "file="+image+",if=virtio", "-daemonize", "-pidfile", pid)
	t.Cleanup(func() { qemu(t, "pkill", "-F", pid) })
	m := ForImage("web", image, "qcow2")
	if err := m.Fill(t.Context(), filepath.Join(dir, "colod")); err == nil || !strings.Contains(err.Error(), "a running VM uses it: shut that VM down first") {
		t.Errorf("import: %v", err)
	}
	m.InUse = true
	if err := m.Fill(t.Context(), filepath.Join(dir, "colod")); err != nil || m.Disks[0].Size != 100<<20 {
		t.Errorf("only looking: %v, %+v", err, m.Disks)
	}
}

// TestNoDisk: qemu-img takes every file for a raw disk. A VM cannot start from an archive.
func TestNoDisk(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk.raw")
	if err := os.WriteFile(disk, bytes.Repeat([]byte("not much to pack "), 1<<17), 0o600); err != nil {
		t.Fatal(err)
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	qemu(t, "tar", "-C", dir, "-cf", at("web.ova"), "disk.raw")
	for _, c := range []struct{ name, head, want string }{
		{"web.ova", "", "unpack it (tar -xf " + at("web.ova") + "), and take the disk image in it"},
		{"web.img.gz", "\x1f\x8b\x08", "unpack it first (gunzip -k"},
		{"web.img.xz", "\xfd7zXZ\x00", "unpack it first (unxz -k"},
		{"web.zip", "PK\x03\x04", "unpack it (unzip"},
		{"web.vmx", "config.version = \"8\"\r\nmemsize = \"2048\"\r\nscsi0:0.fileName = \"web.vmdk\"\r\n#",
			"describes a VM of VMware: take its disk image (.vmdk)"},
		{"web.txt", "nothing", "too few for a disk"},
	} {
		if c.head != "" {
			size := 2 << 20
			if c.name == "web.vmx" || c.name == "web.txt" {
				size = 0
			}
			if err := os.WriteFile(at(c.name), append([]byte(c.head), make([]byte, size)...), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Inspect(t.Context(), at(c.name), ""); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
	boot := make([]byte, 2<<20)
	copy(boot, "\x1f\x8b") // pop ds; mov
	copy(boot[510:], "\x55\xaa")
	if err := os.WriteFile(at("boot.img"), boot, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Inspect(t.Context(), at("boot.img"), ""); err != nil {
		t.Errorf("a disk with a boot sector: %v", err)
	}
	if _, err := Inspect(t.Context(), at("web.img.gz"), "raw"); err != nil {
		t.Errorf("a raw disk by order of the user: %v", err)
	}
}

// TestOddSize: the configuration has sizes of whole KiB, and a disk may have a sector more.
func TestOddSize(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	image := filepath.Join(dir, "odd.raw")
	qemu(t, "truncate", "-s", fmt.Sprint(8<<20+512), image)
	m := ForImage("odd", image, "")
	if err := m.Fill(t.Context(), filepath.Join(dir, "colod")); err != nil {
		t.Fatal(err)
	}
	if text, err := m.Describe(place); err != nil || !strings.Contains(text, "size: 8193K") {
		t.Fatalf("%v\n%s", err, text)
	}
	if err := m.CopyDisks(t.Context(), func(Disk, float64) {}); err != nil {
		t.Fatal(err)
	}
	if img, err := Inspect(t.Context(), m.Disks[0].Path, "qcow2"); err != nil || img.Size != 8<<20+1024 {
		t.Errorf("%v: %+v", err, img)
	}
}

// TestTwice: who starts an import again while the first one runs does not spoil its copy.
func TestTwice(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := images(t)
	to := filepath.Join(dir, "colod", "x.qcow2")
	web, err := Inspect(t.Context(), filepath.Join(dir, "web.qcow2"), "")
	if err != nil {
		t.Fatal(err)
	}
	tried := 0
	if err := Copy(t.Context(), web, to, func(float64) {
		if tried++; tried > 1 {
			return
		}
		if err := Copy(t.Context(), web, to, nil); err == nil || !strings.Contains(err.Error(), "x.qcow2 is being written by another import") {
			t.Errorf("the second one: %v", err)
		}
	}); err != nil || tried == 0 {
		t.Fatalf("%v, %d", err, tried)
	}
	qemu(t, "qemu-img", "compare", filepath.Join(dir, "web.qcow2"), to)
	if _, err := os.Stat(to + ".part"); !os.IsNotExist(err) {
		t.Errorf("the unfinished copy: %v", err)
	}
}

// TestPartMissing: a disk of VMware's in several files is named by what is missing.
func TestPartMissing(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	image := filepath.Join(dir, "web.vmdk")
	qemu(t, "qemu-img", "create", "-q", "-f", "vmdk", "-o", "subformat=monolithicFlat", image, "64M")
	if err := os.Remove(filepath.Join(dir, "web-flat.vmdk")); err != nil {
		t.Fatal(err)
	}
	if _, err := Inspect(t.Context(), image, ""); err == nil || !strings.Contains(err.Error(), "a part of it is missing on this host") || !strings.Contains(err.Error(), "web-flat.vmdk") {
		t.Error(err)
	}
}

// TestForeignImage: a VM of another hypervisor is told of the drivers that it needs.
func TestForeignImage(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	for format, foreign := range map[string]bool{"qcow2": false, "raw": false, "vmdk": true, "vdi": true, "vhdx": true} {
		image := filepath.Join(dir, "web."+format)
		qemu(t, "qemu-img", "create", "-q", "-f", format, image, "64M")
		m := ForImage("web", image, "")
		if err := m.Fill(t.Context(), dir); err != nil || m.Disks[0].Format != format {
			t.Fatalf("%v: %+v", err, m.Disks)
		}
		if strings.Contains(strings.Join(m.Differs, "\n"), "initial RAM disk") != foreign {
			t.Errorf("%s: %q", format, m.Differs)
		}
	}
}

// TestFitHost: a VM gets a machine that this host's QEMU has.
func TestFitHost(t *testing.T) {
	need.QEMU(t)
	for had, want := range map[string]string{"pc-q35-99.0": "q35", "pc-i440fx-99.0": "pc", "pc-i440fx-7.2": "pc-i440fx-7.2", "q35": "q35", "pc": "pc"} {
		m := &Machine{Type: had}
		if m.FitHost(t.Context()); m.Type != want || (len(m.Differs) > 0) != (had != want) {
			t.Errorf("%s becomes %s, want %s: %q", had, m.Type, want, m.Differs)
		}
	}
}

// TestFitCPU: a CPU model that this host's QEMU does not know is found before the VM is moved.
func TestFitCPU(t *testing.T) {
	need.QEMU(t)
	for had, want := range map[string]string{"Westmere": "Westmere", "Diamondlake": "", "": ""} {
		m := &Machine{Type: "pc", CPU: had}
		if m.FitHost(t.Context()); m.CPU != want || (len(m.Differs) > 0) != (had != want) {
			t.Errorf("%s becomes %q, want %q: %q", had, m.CPU, want, m.Differs)
		}
	}
}

// TestRefused: what cannot be protected is one sentence that names the element and what to do.
func TestRefused(t *testing.T) {
	change := func(from, to string) string {
		if !strings.Contains(domain, from) {
			t.Fatalf("%q is not in the domain", from)
		}
		return strings.Replace(domain, from, to, 1)
	}
	for _, c := range []struct{ name, text, want string }{
		{"no XML", "web1", "virsh dumpxml"},
		{"cut off", domain[:400], "virsh dumpxml"},
		{"two domains", domain + domain, "import one at a time"},
		{"of an OVA", `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1"/>`, "name its file (colod import web1.ovf)"},
		{"network", change("type='file' device='disk'><driver name='qemu' type='raw'/><source file='DIR/data.raw'/>", "type='network' device='disk'><source protocol='rbd' name='p/i'/>"),
			"disk vdb is on a network"},
		{"NVMe", change("type='file' device='disk'><driver name='qemu' type='raw'/><source file='DIR/data.raw'/>", "type='nvme' device='disk'><source type='pci' namespace='1'/>"),
			"disk vdb is neither in a file nor on a block device"},
		{"large blocks", change("<target dev='vdb' bus='virtio'/>", "<target dev='vdb' bus='virtio'/><blockio logical_block_size='4096' physical_block_size='4096'/>"), "disk vdb has blocks of 4096 bytes"},
		{"of VirtualBox", `<VirtualBox version="1.19"/>`, "or import the disk image"},
		{"no source", change("<source file='DIR/web.qcow2' index='2'/>", ""), "disk sda has no source"},
		{"xen", change("type='kvm'", "type='xen'"), `domain type "xen"`},
		{"arm", change("x86_64", "aarch64"), `arch "aarch64"`},
		{"no card", change("<interface type='bridge'>", "<interface-gone>"), "virsh dumpxml"},
		{"volume", change("<disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='DIR/web.qcow2' index='2'/>",
			"<disk type='volume' device='disk'><source pool='default' volume='web.qcow2'/>"), "virsh vol-path web.qcow2 --pool default"},
		{"shareable", change("<target dev='vdb' bus='virtio'/>", "<target dev='vdb' bus='virtio'/><shareable/>"), "disk vdb is shared"},
	} {
		if _, err := FromDomain([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// TestUEFI: a VM that boots by UEFI keeps its variables, there and back.
func TestUEFI(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	vars := bytes.Repeat([]byte("Boot0007"), 540672/8)
	nvram := filepath.Join(dir, "web_VARS.fd")
	if err := os.WriteFile(nvram, vars, 0o600); err != nil {
		t.Fatal(err)
	}
	text := domain[:strings.Index(domain, "<disk")] + domain[strings.LastIndex(domain, "</disk>")+len("</disk>"):]
	text = strings.Replace(text, "<boot dev='hd'/>", "<kernel>/boot/vmlinuz</kernel><loader readonly='yes' secure='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.ms.fd</loader><nvram>"+nvram+"</nvram>", 1)
	m, err := FromDomain([]byte(text))
	if err == nil {
		err = m.Fill(t.Context(), filepath.Join(dir, "colod"))
	}
	if err == nil {
		err = m.CopyDisks(t.Context(), func(Disk, float64) {})
	}
	if err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(dir, "colod", "web-1-vars.fd")
	if got, err := os.ReadFile(to); err != nil || !bytes.Equal(got, vars) {
		t.Errorf("the copy of the variables has %d bytes: %v", len(got), err)
	}
	if said := strings.Join(m.Differs, "\n"); !strings.Contains(said, "secure boot is not carried over") {
		t.Errorf("what differs: %q", m.Differs)
	}
	said, err := m.Describe(place)
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+said))
	if err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	if vm := &c.Pairs[0].VM; !vm.UEFI() || vm.NVRAM != to {
		t.Errorf("%+v\n%s", vm, said)
	}
	back, err := ToDomain(&c.Pairs[0], nil, nil, &qmp.Firmware{Code: "/f/code.fd", Variables: "/srv/vars.fd"})
	if err != nil {
		t.Fatal(err)
	}
	again, err := FromDomain([]byte(back))
	if err != nil || !again.UEFI || len(again.NVRAM) != 1 || again.NVRAM[0].Source != "/srv/vars.fd" {
		t.Errorf("there and back: %+v, %v\n%s", again, err, back)
	}
}

// TestMediaLeftOut: an import does not fail for the CD of an installation that is long over, or an
// empty drive, and says so.
func TestMediaLeftOut(t *testing.T) {
	drive := func(source string) string {
		return "<disk type='file' device='cdrom'>" + source + "<target dev='sdc' bus='sata'/></disk>"
	}
	for _, c := range []struct{ drive, want string }{
		{drive("<source file='/nowhere/debian.iso'/>"), "CD sdc is not carried over: the CD image /nowhere/debian.iso does not exist on this host"},
		{drive("<driver name='qemu' type='qcow2'/><source file='/x.qcow2'/>"), "CD sdc is not carried over: the CD image /x.qcow2 does not exist on this host"},
		{drive(""), ""},
	} {
		text := domain[:strings.Index(domain, "<disk")] + c.drive + domain[strings.LastIndex(domain, "</disk>")+len("</disk>"):]
		m, err := FromDomain([]byte(strings.Replace(text, "<boot dev='hd'/>", "<kernel>/boot/vmlinuz</kernel>", 1)))
		if err == nil {
			err = m.Fill(t.Context(), t.TempDir())
		}
		if err != nil || len(m.CDROMs) > 0 {
			t.Fatalf("%s: %v, %v", c.drive, m.CDROMs, err)
		}
		if said := strings.Join(m.Differs, "\n"); !strings.Contains(said, c.want) || c.want == "" && strings.Contains(said, "sdc") {
			t.Errorf("%s: what differs: %q, want %q", c.drive, m.Differs, c.want)
		}
	}
}

// TestCopyLeavesNothing: a copy that is refused, fails or is ended by the user leaves no file.
func TestCopyLeavesNothing(t *testing.T) {
	dir := images(t)
	to := filepath.Join(dir, "colod", "x.qcow2")
	web, err := Inspect(t.Context(), filepath.Join(dir, "web.qcow2"), "")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Copy(ctx, web, to, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("ended: %v", err)
	}
	if err := os.Rename(filepath.Join(dir, "base.qcow2"), filepath.Join(dir, "moved")); err != nil {
		t.Fatal(err)
	}
	if err := Copy(t.Context(), web, to, nil); err == nil || !strings.Contains(err.Error(), "backing file is missing") {
		t.Errorf("without its backing file: %v", err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "colod", "*")); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
	if err := os.WriteFile(to, []byte("a guest"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Copy(t.Context(), web, to, nil); err == nil || !strings.Contains(err.Error(), "exists already") {
		t.Errorf("over a file: %v", err)
	}
	if b, _ := os.ReadFile(to); string(b) != "a guest" {
		t.Errorf("the file was changed: %q", b)
	}
}

// FuzzFromDomain: no text makes it panic, and what it accepts can be described.
func FuzzFromDomain(f *testing.F) {
	f.Add(domain)
	f.Add("<domain type='kvm'><os><type>hvm</type></os><memory>1</memory><devices><disk/><interface/></devices></domain>")
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := FromDomain([]byte(text)); err == nil && len(m.Cards) <= len(place.Taps) {
			_, _ = m.Describe(place) // may be refused, by the configuration's own checks
		}
	})
}
