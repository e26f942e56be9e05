package vmimport

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
	"colod/qmp/disk"
)

// readers has a small VM for each reader. An edit replaces one text in it.
var readers = map[string]string{"xml": domain, "conf": proxmoxVM[:strings.Index(proxmoxVM, "[before]")], "vmx": ofWorkstation, "ovf": ofVMware}

type edit struct{ reader, old, new string }

func (e edit) read(t *testing.T, dir string) (*Machine, error) {
	t.Helper()
	if !strings.Contains(readers[e.reader], e.old) {
		t.Fatalf("%s has no %q", e.reader, e.old)
	}
	text := []byte(strings.NewReplacer(e.old, e.new, "FILE ", " ").Replace(readers[e.reader]))
	if e.reader == "conf" {
		return FromProxmox(text, []byte(proxmoxStores), "100")
	}
	path := filepath.Join(dir, "vm."+e.reader)
	must.OK(t, os.WriteFile(path, text, 0o600))
	return ReadSource(t.Context(), path, "")
}

func makeReaderDir(t *testing.T) string {
	dir := t.TempDir()
	for _, name := range []string{"web.vmdk", "data.vmdk", "web1-disk1.vmdk"} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	return dir
}

const (
	ofDisk   = "<target dev='vdb' bus='virtio'/>"
	vmxLast  = "firmware = efi"
	diskItem = "<rasd:InstanceID>8</rasd:InstanceID>"
	cardItem = "<rasd:InstanceID>11</rasd:InstanceID>"
	ovfLast  = "</VirtualHardwareSection>"
)

func addVMX(lines string) edit { return edit{"vmx", vmxLast, lines + "\n" + vmxLast} }

func addOVF(before, element string) edit { return edit{"ovf", before, element + before} }

func vmwConfig(key, value string) string {
	return `<vmw:Config vmw:key="` + key + `" vmw:value="` + value + `"/>`
}

// TestAllReaders: each refuses what the others refuse, and names a setting that nobody has heard
// of.
func TestAllReaders(t *testing.T) {
	dir := makeReaderDir(t)
	for _, c := range []struct {
		want    string
		refused bool
		edits   []edit
	}{
		{"several VMs write", true, []edit{ // Proxmox VE has no such disks
			{"xml", ofDisk, ofDisk + "<shareable/>"},
			addVMX(`scsi0:10.sharing = "multi-writer"`), addVMX(`scsi0.sharedBus = "physical"`), addVMX(`scsi0.sharedBus = "virtual"`),
			addOVF(diskItem, vmwConfig("backing.sharing", "sharingMultiWriter")),
			addOVF("<rasd:InstanceID>3<", vmwConfig("sharedBus", "physicalSharing")),
			addOVF(ovfLast, `<vmw:ExtraConfig vmw:key="scsi0:1.sharing" vmw:value="multi-writer"/>`),
			addOVF(`ovf:diskId="vmdisk1"`, `ovf:shareable="true" `),
		}},
		{"not persistent", true, []edit{
			{"xml", ofDisk, ofDisk + "<transient/>"}, {"conf", "iops=500", "snapshot=1"}, addVMX(`scsi0:0.mode = "independent-nonpersistent"`),
			addOVF(diskItem, vmwConfig("backing.diskMode", "independent_nonpersistent")),
		}},
		{"encrypted", true, []edit{
			{"xml", ofDisk, ofDisk + "<encryption format='luks'/>"}, addVMX(`encryption.keySafe = "vmware:key"`), addOVF("<ProductSection>", "<EncryptionSection/>"),
		}},
		{"is pulled", false, []edit{
			{"xml", "<model type='virtio'/>", "<link state='down'/>"}, {"conf", "firewall=1", "link_down=1"}, addVMX(`ethernet0.startConnected = "FALSE"`),
			addOVF(cardItem, "<rasd:AutomaticAllocation>false</rasd:AutomaticAllocation>"),
		}},
		{"novel", false, []edit{
			{"xml", "<devices>", "<novel/><devices>"}, {"xml", ofDisk, ofDisk + "<novel/>"}, {"xml", "<model type='virtio'/>", "<novel/>"},
			{"conf", "numa: 0", "novel: 1"}, {"conf", "iops=500", "novel=1"}, {"conf", "firewall=1", "novel=1"}, {"conf", "smbios1: ", "smbios1: novel=1,"},
			addVMX(`novel = "1"`), addVMX(`scsi0:0.novel = "1"`), addVMX(`ethernet0.novel = "1"`), addVMX(`novel0.present = "TRUE"`),
			addOVF(ovfLast, vmwConfig("novel", "1")), addOVF(diskItem, vmwConfig("novel", "1")), addOVF(cardItem, "<rasd:Novel>1</rasd:Novel>"),
			addOVF(`ovf:diskId="vmdisk1"`, `vmw:novel="1" `), addOVF("<ProductSection>", "<novel>1</novel>"), addOVF(ovfLast, "<novel>1</novel>"),
		}},
	} {
		for _, e := range c.edits {
			m, err := e.read(t, dir)
			switch {
			case c.refused && (err == nil || !strings.Contains(err.Error(), c.want)), !c.refused && err != nil:
				t.Errorf("%v: %v, want %q", e, err, c.want)
			case !c.refused && !strings.Contains(strings.Join(m.Differs, "\n"), c.want):
				t.Errorf("%v: %q is not in %q", e, c.want, m.Differs)
			}
		}
	}
	for _, e := range []edit{addVMX("scsi0.sharedBus = none\nscsi0:0.mode = persistent\nnovel0.present = FALSE\nnovel0.x = 1"), {"conf", "iops=500", "snapshot=0"}} {
		if m, err := e.read(t, dir); err != nil || strings.Contains(strings.Join(m.Differs, "\n"), "novel") {
			t.Errorf("%v: %v, %+v", e, err, m)
		}
	}
}

// TestKeepsIdentity: what the VM's system and licences know the machine by is in its entry, passes
// the guard, is taken by QEMU, and survives an export.
func TestKeepsIdentity(t *testing.T) {
	need.QEMU(t)
	const id = "c773c261-d800-4348-9f5d-167fadd53cf8"
	const long = "0123456789abcdefghij-0123456789abcde"
	dir := makeReaderDir(t)
	for e, want := range map[edit][]string{
		{"conf", "cpu: host", "cpu: x86-64-v2"}:                       {"qemu64,+pni,+ssse3,+sse4.1,+sse4.2,+popcnt"},
		{"conf", "cpu: host,flags=+aes", "cpu: x86-64-v2-AES"}:        {"+popcnt,+aes"},
		{"conf", "cpu: host", "cpu: x86-64-v3"}:                       {"+avx,+avx2,", "+xsave,+xsaveopt"},
		{"conf", "cpu: host", "cpu: cputype=x86-64-v4"}:               {"+avx2,", "+avx512vl"},
		{"conf", "sockets: 1", "sockets: 2\nvmgenid: " + id}:          {"-smp sockets=2,threads=1", "-device vmgenid,guid=" + id},
		{"conf", "smbios1: ", "smbios1: base64=1,serial=QSxCIDE=,"}:   {"-smbios type=1,serial=A,,B 1"},
		{"conf", "iops=500", "serial=WD%2042,wwn=0x5000C50015EA71AC"}: {"serial=WD 42,device_id=WD 42,wwn=0x5000c50015ea71ac"},
		{"conf", "iops=500", "serial=" + long}:                        {"serial=" + long + ",device_id=" + long[:20]},
		{"xml", ofDisk, ofDisk + "<serial>WD-42</serial>"}:            {"serial=WD-42"},
		{"xml", "<os>", "<genid>" + id + "</genid><sysinfo type='smbios'><system><entry name='serial'>S1</entry></system>" +
			"<oemStrings><entry>x</entry></oemStrings></sysinfo><os><smbios mode='sysinfo'/>"}: {"-smbios type=1,serial=S1 -smbios type=11,value=x", id},
		{"xml", "migratable='on'/>", "><topology sockets='1' cores='1' threads='2'/></cpu>"}: {"-smp sockets=1,threads=2"},
		addVMX("cpuid.coresPerSocket = 1\nvm.genid = 1\nvm.genidX = -1"): {
			"-uuid 34124d56-7856-bc9a-def0-123456789abc", "serial=VMware-56 4d 12 34 56 78 9a bc-de f0 12", "sockets=2", "guid=00000001-0000-0000-ffff-ffffffffffff",
		},
		addOVF("<rasd:InstanceID>1<", "<vmw:CoresPerSocket>1</vmw:CoresPerSocket>"): {"-smp sockets=2"},
	} {
		m, err := e.read(t, dir)
		must.OK(t, err)
		for _, round := range []string{"import", "export and import"} {
			p, args := describeMachine(t, m)
			for _, text := range want {
				if line := p.VM.CPU + " " + strings.Join(args, " "); !strings.Contains(line, text) {
					t.Errorf("%v, %s: %q is not in %s", e, round, text, line)
				}
			}
			if err := new(config.Config).MakeOwn(p); err != nil {
				t.Errorf("%v: a restore refuses the VM: %v", e, err)
			}
			if said := slices.DeleteFunc(NotInDomain(p), func(s string) bool { return strings.HasPrefix(s, "VLAN") }); len(said) > 0 {
				t.Errorf("%v: %q", e, said)
			}
			if round == "import" {
				startMachine(t, p, args)
			}
			text, err := ToDomain(p, []string{"/a", "/b"}, nil, &qmp.Firmware{})
			must.OK(t, err)
			m, err = FromDomain([]byte(text))
			must.OK(t, err)
		}
	}
}

// describeMachine returns the entry of a machine, and QEMU's arguments for its disks and vm.args.
func describeMachine(t *testing.T, m *Machine) (*config.Pair, []string) {
	t.Helper()
	m.CDROMs, m.UEFI = nil, false
	for i := range m.Disks {
		m.Disks[i].Path, m.Disks[i].Size = "/d/"+m.Disks[i].Target+".qcow2", 1<<30
	}
	text, err := m.Describe(place)
	must.OK(t, err)
	c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+text))
	must.OK(t, err)
	p := &c.Pairs[0]
	return p, slices.Concat(machine.Disks(p, "/state").Args(false), p.VM.Args)
}

// startMachine has QEMU build the machine, with nothing behind its disks. TCG lacks AVX-512.
func startMachine(t *testing.T, p *config.Pair, args []string) {
	t.Helper()
	line := []string{"-nodefaults", "-display", "none", "-S", "-monitor", "stdio", "-cpu", strings.Replace(p.VM.CPU, ",enforce", "", 1), "-smp", p.ListValues()["vm.smp"]}
	for i := range p.Disks {
		line = append(line, "-blockdev", "null-co,node-name="+disk.Name(i))
	}
	for i := 0; i < len(args); i += 2 {
		if args[i] != "-blockdev" {
			line = append(line, args[i:i+2]...)
		}
	}
	cmd := exec.CommandContext(t.Context(), "qemu-system-x86_64", line...)
	cmd.Stdin = strings.NewReader("quit\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%q: %v: %s", line, err, out)
	}
}
