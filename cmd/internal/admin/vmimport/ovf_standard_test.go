package vmimport

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// standard is an appliance with two disks. Tests put their elements in place of the words in
// capitals.
const standard = `<Envelope>
<References><File id="f1" href="one"/><File id="f2" href="two"/></References>
<DiskSection><Disk diskId="d1" fileRef="f1" capacity="1048576"/><Disk diskId="d2" fileRef="f2" capacity="2097152"/></DiskSection>
PACKAGE <VirtualSystem id="web1"> SYSTEM <VirtualHardwareSection>
<Item><InstanceID>1</InstanceID><ResourceType>3</ResourceType><VirtualQuantity>2</VirtualQuantity></Item>
<Item><InstanceID>2</InstanceID><ResourceType>4</ResourceType><AllocationUnits>byte * 2^30</AllocationUnits><VirtualQuantity>4</VirtualQuantity></Item>
<Item><InstanceID>3</InstanceID><ResourceType>17</ResourceType><HostResource>ovf:/disk/d1</HostResource></Item>
<Item><InstanceID>4</InstanceID><ResourceType>17</ResourceType><HostResource>ovf:/disk/d2</HostResource></Item>
HARDWARE </VirtualHardwareSection></VirtualSystem> END</Envelope>`

// summary is what an import makes of a description, in one text.
func summary(text string) string {
	m, err := FromOVF([]byte(text), &appliance{members: map[string]member{"one": {}, "two": {}}}, "web1")
	if err != nil {
		return "refused: " + err.Error()
	}
	s := fmt.Sprintf("%s: %d processors, %d MiB, uefi %t, local time %t, bus %q, disks", m.Name, m.SMP, m.Memory>>20, m.UEFI, m.Local, m.Bus)
	for _, d := range m.Disks {
		s += fmt.Sprintf(" %s=%dM", d.Target, d.Size>>20)
	}
	return fmt.Sprintf("%s, card %s\n%s", s, m.Cards[0].MAC, strings.Join(m.Differs, "\n"))
}

// TestOVFStandard goes through DSP0243 and the vendors' extensions: each is carried over, named or
// refused.
func TestOVFStandard(t *testing.T) {
	item := func(attributes, id, kind, rest string) string {
		return fmt.Sprintf("<Item %s><InstanceID>%s</InstanceID><ResourceType>%s</ResourceType>%s</Item>", attributes, id, kind, rest)
	}
	quantity := func(n int) string { return fmt.Sprintf("<VirtualQuantity>%d</VirtualQuantity>", n) }
	const (
		options = `<DeploymentOptionSection><Configuration id="s"/><Configuration id="l" default="1"/></DeploymentOptionSection>`
		efi     = `<Config key="firmware" value="efi"/>`
	)
	for name, c := range map[string]struct {
		replace []string
		want    string
	}{
		"ranges":                      {[]string{"HARDWARE", item(`bound="max"`, "1", "3", quantity(32)) + item(`bound="min"`, "2", "4", quantity(512))}, "2 processors, 4096 MiB"},
		"range without a normal item": {[]string{"<Item><InstanceID>2", `<Item bound="min"><InstanceID>2`}, "4096 MiB"},
		"range of disks":              {[]string{"HARDWARE", item(`bound="max"`, "4", "17", "<HostResource>ovf:/disk/d2</HostResource>")}, "disks d1=1M d2=2M,"},
		"option keeps other elements": {[]string{"PACKAGE", options, "HARDWARE", item(`configuration="m l"`, "2", "4", quantity(8)) +
			item(`configuration="s"`, "2", "4", quantity(1))}, "8192 MiB"},
		"one ID for two disks":     {[]string{"<InstanceID>4", "<InstanceID>3"}, "disks d1=1M d2=2M,"},
		"one entry for two disks":  {[]string{"disk/d2", "disk/d1"}, "disks d1=1M d1=1M,"},
		"disk that nothing uses":   {[]string{"disk/d2", "disk/d1"}, "disk d2, which is not attached"},
		"blanks around texts":      {[]string{">ovf:/disk/d2<", ">\n ovf:/disk/d2\n<", ">4</Res", "> 4 </Res"}, "4096 MiB, uefi false, local time false, bus \"scsi\", disks d1=1M d2=2M,"},
		"unit with factors":        {[]string{"byte * 2^30", "byte*1024*1024*2^ 8"}, "1024 MiB"},
		"unit that is too large":   {[]string{"2^30", "10^99"}, "refused: appliance web1: memory"},
		"memory as a reservation":  {[]string{quantity(4), "<Reservation>3</Reservation>"}, "3072 MiB"},
		"Latin-1":                  {[]string{`id="web1"`, "id=\"B\xfcro\""}, "Buro: 2"},
		"capacity of a property":   {[]string{"2097152", "${db.size}", "SYSTEM", `<ProductSection class="db"><Property key="size" value="7340032"/></ProductSection>`}, "d2=7M"},
		"capacity without a value": {[]string{"2097152", "${size}"}, `its capacity "${size}"  is no size`},
		"file at an address":       {[]string{`"two"`, `"https://example.org/two"`}, "colod fetches nothing"},
		"disk of OVF 2": {[]string{"HARDWARE", "<StorageItem><ElementName>new</ElementName><ResourceType>31</ResourceType>" + quantity(5) +
			"<VirtualQuantityUnits>byte*2^20</VirtualQuantityUnits></StorageItem>"}, "d2=2M new=5M,"},
		"card of OVF 2": {[]string{"HARDWARE", "<EthernetPortItem><ResourceType>10</ResourceType><Address>00163E0A0B0C</Address></EthernetPortItem>"}, "card 00:16:3e:0a:0b:0c"},
		"cable pulled":  {[]string{"HARDWARE", item("", "9", "10", "<AutomaticAllocation>false</AutomaticAllocation>")}, "cable of network card 1 is pulled"},
		"controllers by number": {[]string{"HARDWARE", item("", "7", "5", "<Address>1</Address>") + item("", "8", "5", "<Address>0</Address>"),
			"d1</HostResource>", "d1</HostResource><Parent>7</Parent>", "d2</HostResource>", "d2</HostResource><Parent>8</Parent>"}, "disks d2=2M d1=1M,"},
		"other device": {[]string{"HARDWARE", item("", "9", "1", "<ElementName>Virtual TPM</ElementName>")}, "not carried over: Virtual TPM"},
		"hardware for several hypervisors": {[]string{"SYSTEM", "<VirtualHardwareSection/>", "HARDWARE",
			"<System><VirtualSystemType>kvm</VirtualSystemType></System>"}, "the VM gets that of number 2"},
		"one VM in collections": {[]string{"PACKAGE", "<VirtualSystemCollection><StartupSection/><VirtualSystemCollection>",
			"END", "</VirtualSystemCollection></VirtualSystemCollection>"}, "not carried over: StartupSection"},
		"nested VMs": {[]string{"PACKAGE", "<VirtualSystemCollection>", "END",
			`<VirtualSystemCollection><VirtualSystem id="db1"/></VirtualSystemCollection></VirtualSystemCollection>`}, "several VMs (web1, db1)"},
		"sections": {[]string{"SYSTEM", `<InstallSection/><EnvironmentFilesSection/><Licensing required="true"/>`, "PACKAGE", "<ScaleOutSection/>"},
			"not carried over: EnvironmentFilesSection, InstallSection, Licensing, ScaleOutSection"},
		"licence":     {[]string{"SYSTEM", "<EulaSection/>"}, "licence agreement"},
		"encryption":  {[]string{"PACKAGE", "<EncryptionSection/>"}, "refused: appliance web1: its files are encrypted"},
		"shared disk": {[]string{"PACKAGE", "<SharedDiskSection/>", "disk/d2", "disk/quorum"}, "is shared"},
		"boot device": {[]string{"SYSTEM", "<BootDeviceSection><CIM_BootConfigSetting><InstanceID>3</InstanceID><CIM_BootSourceSetting>" +
			"<InstanceID>4</InstanceID></CIM_BootSourceSetting></CIM_BootConfigSetting></BootDeviceSection>"}, "disks d2=2M d1=1M,"},
		"Windows by its number": {[]string{"SYSTEM", `<OperatingSystemSection id="103"/>`}, "local time true"},

		"VMware: boot order":                     {[]string{"SYSTEM", `<BootOrderSection type="cdrom" instanceId="9"/><BootOrderSection type="disk" instanceId="4"/>`}, "disks d2=2M d1=1M,"},
		"VMware: Windows":                        {[]string{"SYSTEM", `<OperatingSystemSection osType="windows9Server64Guest"/>`}, "local time true"},
		"VMware: ARM":                            {[]string{"SYSTEM", `<OperatingSystemSection osType="arm-debian12_64Guest"/>`}, "x86_64 VMs only"},
		"VMware and an empty part of VirtualBox": {[]string{"HARDWARE", efi, "SYSTEM", "<Machine/>"}, "uefi true, local time false"},
		"VMware and VirtualBox without firmware": {[]string{"HARDWARE", efi + `<Config key="firmware" value=""/>`, "SYSTEM",
			`<Machine><Hardware><RTC localOrUTC="UTC"/></Hardware></Machine>`}, "uefi true, local time false"},
		"VirtualBox: UEFI":  {[]string{"SYSTEM", `<Machine><Hardware><Firmware type="EFI64"/></Hardware></Machine>`}, "uefi true, local time true"},
		"oVirt: UEFI":       {[]string{"SYSTEM", "<BiosType>2</BiosType>"}, "uefi true"},
		"oVirt: address":    {[]string{"HARDWARE", item("", "9", "10", "<MACAddress>56:6f:12:34:00:01</MACAddress>")}, "card 56:6f:12:34:00:01"},
		"oVirt: boot disk":  {[]string{`diskId="d2"`, `diskId="d2" boot="True" disk-interface="VirtIO"`}, `bus "", disks d2=2M d1=1M,`},
		"oVirt: boot order": {[]string{"ovf:/disk/d2</HostResource>", "ovf:disk/d2</HostResource><BootOrder>1</BootOrder>"}, "disks d2=2M d1=1M,"},
		"oVirt: processors": {[]string{quantity(2), "<num_of_sockets>2</num_of_sockets><cpu_per_socket>3</cpu_per_socket>"}, "6 processors"},
	} {
		text := strings.NewReplacer(c.replace...).Replace(standard)
		if got := summary(text); text == standard || !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q in:\n%s", name, c.want, got)
		}
	}
}

// TestManyDevices: a description with thousands of disks is refused before each is compared with
// all others.
func TestManyDevices(t *testing.T) {
	repeat := func(format string) string {
		var b strings.Builder
		for i := range 5000 {
			fmt.Fprintf(&b, format, i+20)
		}
		return b.String()
	}
	files := &appliance{members: map[string]member{"one": {}, "two": {}}}
	for i := range 5020 {
		files.members[fmt.Sprint(i)] = member{path: fmt.Sprint(i)}
	}
	_, ovf := FromOVF([]byte(strings.Replace(standard, "HARDWARE",
		repeat("<Item><InstanceID>%d</InstanceID><ResourceType>17</ResourceType><HostResource>/disk/d1</HostResource></Item>"), 1)), files, "")
	_, vmx := FromVMX([]byte(repeat("scsi0:%d.fileName = %[1]d\n")), files, "")
	_, proxmox := FromProxmox([]byte(repeat("scsi%d: /disk\n")), nil, "")
	_, libvirt := FromDomain([]byte(strings.Replace(domain, "<devices>", "<devices>"+repeat("<disk type='file'><source file='/%d'/></disk>"), 1)))
	for _, err := range []error{ovf, vmx, proxmox, libvirt} {
		if err == nil || !strings.Contains(err.Error(), "more than 16 disks") {
			t.Error(err)
		}
	}
}

// TestChangedWhileCopied: a VM on another host shows only by what it writes. Its torn copy is not
// kept.
func TestChangedWhileCopied(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	image := filepath.Join(dir, "web.img")
	qemu(t, "truncate", "-s", "4M", image)
	qemu(t, "touch", "-d", "yesterday", image)
	m := ForImage("web", image, "raw")
	must.OK(t, m.Fill(t.Context(), filepath.Join(dir, "to")))
	err := m.CopyDisks(t.Context(), func(Disk, float64) {
		f, err := os.OpenFile(image, os.O_WRONLY, 0)
		must.OK(t, err)
		defer f.Close()
		_, err = f.WriteString("new")
		must.OK(t, err)
	})
	if left, _ := filepath.Glob(filepath.Join(dir, "to", "*")); err == nil || !strings.Contains(err.Error(), "was changed while it was copied") || len(left) > 0 {
		t.Errorf("%v, left %q", err, left)
	}
}

// FuzzKindOf: no first bytes make the choice of a reader panic.
func FuzzKindOf(f *testing.F) {
	for _, text := range []string{standard, domain, ofWorkstation, backedUp} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, head []byte) { KindOf(head) })
}
