package vmimport

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/need"
	"colod/qmp/disk"
)

const proxmoxVM = `#the shop
agent: 1,fstrim_cloned_disks=1
boot: order=scsi1;net0
cores: 2
cpu: host,flags=+aes
ide2: none,media=cdrom
machine: pc-i440fx-7.2
memory: 2048
name: shop.example
net0: virtio=BC:24:11:0A:0B:0C,bridge=vmbr0,firewall=1,tag=7
net1: e1000=BC:24:11:0A:0B:0D,bridge=vmbr1,link_down=1
numa: 0
onboot: 1
ostype: l26
scsi0: local-lvm:vm-100-disk-0,discard=on,iothread=1,size=32G
scsi1: store:100/vm-100-disk-1.qcow2,iops=500,size=8G
scsihw: virtio-scsi-single
smbios1: uuid=4dea22b3-1d52-d8f3-2516-782e98ab3fa0
sockets: 1
startup: order=2,up=60,down=30

[before]
cores: 16
memory: 512
scsi0: elsewhere:vm-100-disk-9
snaptime: 1748933042
`

const proxmoxStores = "dir: store\n\tpath DIR\n\tcontent images,iso\n\nlvmthin: local-lvm\n\tthinpool data\n\tvgname pve\n\nzfspool: tank\n\tpool rpool/data\n\nrbd: ceph\n\tpool p\n"

// TestProxmox: a VM of Proxmox VE is read as Proxmox VE starts it, and every setting that is not
// carried over is listed.
func TestProxmox(t *testing.T) {
	wide := []byte{0xff, 0xfe}
	for _, b := range []byte(proxmoxVM) {
		wide = append(wide, b, 0)
	}
	var first *Machine
	for name, text := range map[string][]byte{
		"as it is": []byte(proxmoxVM), "byte order mark": []byte("\ufeff" + proxmoxVM), "ends of lines of Windows": []byte(strings.ReplaceAll(proxmoxVM, "\n", "\r\n")), "UTF-16": wide,
	} {
		if !IsProxmox(text) || IsDomain(text[:64]) {
			t.Errorf("%s: is taken for something else", name)
		}
		m, err := FromProxmox(text, []byte(proxmoxStores), "100")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if first == nil {
			first = m
		}
		if !reflect.DeepEqual(m, first) {
			t.Errorf("%s: %+v, want %+v", name, m, first)
		}
	}
	m := first
	if m.Name != "shop.example" || m.SMP != 2 || m.Memory != 2<<30 || m.Type != "pc-i440fx-7.2" || m.CPU != "" || !m.Agent || m.Bus != disk.SCSI || m.Local || m.UEFI || m.UUID == "" {
		t.Errorf("%+v", m)
	}
	if len(m.Disks) != 2 || m.Disks[0].Source != "DIR/images/100/vm-100-disk-1.qcow2" || m.Disks[0].Format != "qcow2" || m.Disks[1].Source != "/dev/pve/vm-100-disk-0" || m.Disks[1].Format != "raw" {
		t.Errorf("disks: %+v", m.Disks)
	}
	if len(m.Cards) != 2 || m.Cards[0].MAC.String() != "bc:24:11:0a:0b:0c" || m.Cards[0].Bridge != "vmbr0" || m.Cards[0].VLAN != "7" || m.Cards[0].PCI != "12.0" || m.Cards[1].PCI != "13.0" {
		t.Errorf("cards: %+v", m.Cards)
	}
	said := strings.Join(m.Differs, "\n")
	for _, want := range []string{"cpu host", "cpu: flags=+aes", "net0: firewall=1", "network card net1, of model e1000", "cable of network card net1 is pulled", "qm set 100 --onboot 0", "USB tablet", "scsi0: discard=on,iothread=1",
		"scsi1: iops=500", "disk scsi1 becomes /dev/sda", "startup: down=30", "snapshots of the VM are not carried over: before"} {
		if !strings.Contains(said, want) {
			t.Errorf("what differs does not say %q:\n%s", want, said)
		}
	}
	if strings.Contains(said, "numa") {
		t.Errorf("a setting that every VM has is listed:\n%s", said)
	}
	for i := range m.Disks {
		m.Disks[i].Path, m.Disks[i].Size = "/d/"+m.Disks[i].Target, 1<<30
	}
	text, err := m.Describe(place)
	if err != nil {
		t.Fatal(err)
	}
	if c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+text)); err != nil || c.Pairs[0].VM.DiskBus != "scsi" ||
		c.Pairs[0].Start.Order != 2 || c.Pairs[0].Start.Delay.D().Seconds() != 60 {
		t.Errorf("%v\n%s", err, text)
	}
}

// TestProxmoxRefused: a value that Proxmox VE does not write is not guessed at.
func TestProxmoxRefused(t *testing.T) {
	for line, want := range map[string]string{
		"agent: 1 # checked": `agent: "1 # checked" is neither 0 nor 1`, `cores: "2"`: "is no number", "memory: lots": "is no number of MiB", "arch: aarch64": "x86_64 VMs only", "cores 2": "is not KEY: VALUE",
	} {
		if _, err := FromProxmox([]byte(line+"\nnet0: virtio,bridge=vmbr0\nscsi0: /dev/sdg\n"), nil, "100"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

// TestProxmoxVolumes: the paths of volumes on each kind of storage, or why there is none.
func TestProxmoxVolumes(t *testing.T) {
	for _, c := range []struct{ disk, want string }{
		{"tank:vm-100-disk-0,size=1G", "/dev/zvol/rpool/data/vm-100-disk-0"},
		{"local-lvm:base-9-disk-0/vm-100-disk-0", "/dev/pve/vm-100-disk-0"},
		{"store:9/base-9-disk-0.qcow2/100/vm-100-disk-0.qcow2", "DIR/images/100/vm-100-disk-0.qcow2"},
		{"local:100/vm-100-disk-0.raw", "/var/lib/vz/images/100/vm-100-disk-0.raw"},
		{"/dev/sdg", "/dev/sdg"},
		{"ceph:vm-100-disk-0", "scsi0 is on storage ceph (rbd), which is no directory, LVM or ZFS of this host: move it to one first (qm disk move ID scsi0 local)"},
		{"gone:vm-100-disk-0", "scsi0 is on storage gone, which /etc/pve/storage.cfg does not describe"},
		{"local:iso/debian.iso", "scsi0 is a CD image without media=cdrom"},
	} {
		m, err := FromProxmox([]byte("net0: virtio,bridge=vmbr0\nscsi0: "+c.disk+"\n"), []byte(proxmoxStores), "100")
		if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && m.Disks[0].Source != c.want {
			t.Errorf("%s: %v, %+v, want %s", c.disk, err, m, c.want)
		}
	}
	m, err := FromProxmox([]byte("net0: virtio,bridge=vmbr0\nscsi0: local-lvm:vm-100-disk-0\n"), []byte(proxmoxStores), "100")
	if err == nil {
		err = m.Fill(t.Context(), t.TempDir())
	}
	if err == nil || !strings.Contains(err.Error(), "lvchange -ay -K pve/vm-100-disk-0") {
		t.Errorf("a volume that is not active: %v", err)
	}
}

// TestProxmoxVariables: the volume of the UEFI variables may have more room than they need, and the
// firmware takes only their size.
func TestProxmoxVariables(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	for _, name := range []string{"images/100/vars.raw", "images/100/disk.raw"} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, 4<<20), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m, err := FromProxmox([]byte("bios: ovmf\nefidisk0: store:100/vars.raw,efitype=4m,size=4M\nnet0: virtio,bridge=vmbr0\nscsi0: store:100/disk.raw\n"),
		[]byte(strings.ReplaceAll(proxmoxStores, "DIR", dir)), "100")
	if err == nil {
		err = m.Fill(t.Context(), filepath.Join(dir, "colod"))
	}
	if err == nil {
		err = m.CopyDisks(t.Context(), func(Disk, float64) {})
	}
	if err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(filepath.Join(dir, "colod", "vm100-vars.fd")); err != nil || st.Size() != 540672 {
		t.Errorf("%v, %v", st, err)
	}
}

// TestNames: VMs whose names have other letters get names that differ.
func TestNames(t *testing.T) {
	seen := map[string]string{}
	for _, n := range []string{"сервер", "клиент", "服务器", "сервер 1", "клиент 1", "", strings.Repeat("a", 60), strings.Repeat("a", 61)} {
		name := nameOf(n)
		if was, ok := seen[name]; ok || len(name) > 48 || notInNames().MatchString(name) || name != nameOf(n) {
			t.Errorf("%q becomes %q, as %q does", n, name, was)
		}
		seen[name] = n
	}
	for n, want := range map[string]string{"web1": "web1", "web 1": "web-1", "Büro": "Buro", "a_b.c": "a_b.c", strings.Repeat("a", 48): strings.Repeat("a", 48)} {
		if got := nameOf(n); got != want {
			t.Errorf("%q becomes %q, want %q", n, got, want)
		}
	}
	if m := ForImage("Büro", "/x", ""); !strings.Contains(strings.Join(m.Differs, "\n"), "the VM is called Buro") {
		t.Errorf("%q", m.Differs)
	}
}

// TestLeftOut: each element and attribute of a domain is carried over or listed, also one that
// nobody knows yet.
func TestLeftOut(t *testing.T) {
	for _, c := range []struct{ from, to, want string }{
		{"offset='localtime'/>", "offset='variable' adjustment='7200'/>", "not carried over: clock offset='variable' adjustment='7200'"},
		{"offset='localtime'/>", "offset='utc'><timer name='hpet' present='no'/></clock>", "not carried over: clock: timer name='hpet' present='no'"},
		{"<mac ", "<link state='down'/><mac ", "the cable of the network card is pulled"},
		{"<target dev='vdb'", "<iotune><total_iops_sec>100</total_iops_sec></iotune><target dev='vdb'", "not carried over: disk vdb: iotune (total_iops_sec 100)"},
		{"check='none' migratable='on'/>", "check='none'><topology sockets='1' dies='2' cores='1'/></cpu>", "not carried over: cpu: topology dies='2'"},
		{"<features>", "<features><tomorrow state='on'>new</tomorrow>", "not carried over: features: tomorrow state='on' new"},
		{"<devices>", "<devices><panic model='hyperv'/>", "not carried over: panic model='hyperv'"},
		{"<driver name='qemu' type='raw'/><source file='DIR/data", "<driver name='qemu' type='raw' queues='4'/><source file='DIR/data", "not carried over: disk vdb: driver queues='4'"},
		{"<vcpu placement='static'>", "<vcpu placement='static' cpuset='0-3'>", "not carried over: vcpu cpuset='0-3'"},
		{"</os>", "</os><on_crash>preserve</on_crash>", "not carried over: on_crash preserve"},
		{"<vcpu", "<currentMemory unit='MiB'>1024</currentMemory><vcpu", "the VM has 1024 MiB of memory at present, and gets all 2048 MiB"},
	} {
		if !strings.Contains(domain, c.from) {
			t.Fatalf("%q is not in the domain", c.from)
		}
		before, err := FromDomain([]byte(domain))
		if err != nil {
			t.Fatal(err)
		}
		m, err := FromDomain([]byte(strings.Replace(domain, c.from, c.to, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if said := strings.Join(m.Differs, "\n"); !strings.Contains(said, c.want) || strings.Contains(strings.Join(before.Differs, "\n"), c.want) {
			t.Errorf("%s: what differs does not say %q:\n%s", c.to, c.want, said)
		}
	}
}

// FuzzFromProxmox: no text makes it panic, and what it accepts can be described.
func FuzzFromProxmox(f *testing.F) {
	f.Add(proxmoxVM, proxmoxStores)
	f.Add("memory: 1\nscsi0: a:b,size=\nnet0: virtio\n", "dir: a\n\tpath /\n")
	f.Fuzz(func(t *testing.T, text, stores string) {
		if m, err := FromProxmox([]byte(text), []byte(stores), "100"); err == nil && len(m.Cards) <= len(place.Taps) {
			_, _ = m.Describe(place) // may be refused, by the configuration's own checks
		}
	})
}

func TestProxmoxValuesAreNeitherGuessedNorLeaked(t *testing.T) {
	m, err := FromProxmox([]byte("bios: OVMF\ncipassword: $5$hash\n"+proxmoxVM), []byte(proxmoxStores), "100")
	if err != nil || !m.UEFI || strings.Contains(strings.Join(m.Differs, " "), "$5$") {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err := FromProxmox([]byte("bios: efi\n"+proxmoxVM), []byte(proxmoxStores), "100"); err == nil {
		t.Error("an unknown firmware is taken")
	}
}
