package vmimport

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/need"
)

// ofVMware is what ovftool writes for a VM with UEFI, two disks on SCSI and one card. FILE has the
// attributes of the first disk's file.
const ofVMware = `<?xml version="1.0" encoding="UTF-8"?>
<Envelope vmw:buildId="build-17" xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1" xmlns:vmw="http://www.vmware.com/schema/ovf" xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
  <References><File ovf:href="web1-disk1.vmdk" ovf:id="file1" ovf:size="66048"FILE /></References>
  <DiskSection><Info>Virtual disk information</Info>
    <Disk ovf:capacity="64" ovf:capacityAllocationUnits="byte * 2^20" ovf:diskId="vmdisk1" ovf:fileRef="file1" ovf:format="http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized" ovf:populatedSize="0" />
    <Disk ovf:capacity="2" ovf:capacityAllocationUnits="byte * 2^30" ovf:diskId="vmdisk2" />
  </DiskSection>
  <VirtualSystem ovf:id="web1"><Info>A virtual machine</Info><Name>web1</Name>
    <OperatingSystemSection ovf:id="96" vmw:osType="debian10_64Guest"><Info>The kind of installed guest operating system</Info>
        </OperatingSystemSection>
    <VirtualHardwareSection><Info>Virtual hardware requirements</Info>
      <Item><rasd:AllocationUnits>hertz * 10^6</rasd:AllocationUnits><rasd:ElementName>2 virtual CPU(s)</rasd:ElementName>
        <rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>2</rasd:VirtualQuantity></Item>
      <Item><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:InstanceID>2</rasd:InstanceID>
        <rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>1536</rasd:VirtualQuantity></Item>
      <Item><rasd:Address>0</rasd:Address><rasd:InstanceID>3</rasd:InstanceID>
        <rasd:ResourceSubType>VirtualSCSI</rasd:ResourceSubType><rasd:ResourceType>6</rasd:ResourceType></Item>
      <Item ovf:required="false"><rasd:ElementName>VirtualVideoCard</rasd:ElementName><rasd:InstanceID>5</rasd:InstanceID>
        <rasd:ResourceType>24</rasd:ResourceType></Item>
      <Item><rasd:AddressOnParent>1</rasd:AddressOnParent><rasd:HostResource>ovf:/disk/vmdisk2</rasd:HostResource>
        <rasd:InstanceID>9</rasd:InstanceID><rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>
      <Item><rasd:AddressOnParent>0</rasd:AddressOnParent><rasd:HostResource>ovf:/disk/vmdisk1</rasd:HostResource>
        <rasd:InstanceID>8</rasd:InstanceID><rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>
      <Item><rasd:AddressOnParent>7</rasd:AddressOnParent><rasd:Connection>VM Network</rasd:Connection>
        <rasd:ElementName>Ethernet 1</rasd:ElementName><rasd:InstanceID>11</rasd:InstanceID>
        <rasd:ResourceSubType>VmxNet3</rasd:ResourceSubType><rasd:ResourceType>10</rasd:ResourceType></Item>
      <vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="efi" />
    </VirtualHardwareSection>
    <ProductSection><Info>Information about the installed software</Info><Property ovf:key="hostname" ovf:type="string" /></ProductSection>
  </VirtualSystem>
</Envelope>
`

// ofVirtualBox is what VirtualBox writes, with its own part at the end.
const ofVirtualBox = `<?xml version="1.0"?>
<Envelope ovf:version="1.0" xml:lang="en-US" xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1" xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData" xmlns:vbox="http://www.virtualbox.org/ovf/machine">
  <References><File ovf:id="file1" ovf:href="web1-disk1.vmdk"/></References>
  <DiskSection>
        <Disk ovf:diskId="vmdisk1" ovf:capacity="67108864" ovf:fileRef="file1" ovf:format="http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized" vbox:uuid="2d0e"/></DiskSection>
  <VirtualSystem ovf:id="web 2"><Info>A virtual machine</Info>
    <VirtualHardwareSection>
      <Item><rasd:Caption>1 virtual CPU</rasd:Caption><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType>
        <rasd:VirtualQuantity>1</rasd:VirtualQuantity></Item>
      <Item><rasd:AllocationUnits>MegaBytes</rasd:AllocationUnits><rasd:InstanceID>2</rasd:InstanceID>
        <rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>1024</rasd:VirtualQuantity></Item>
      <Item><rasd:Address>0</rasd:Address><rasd:InstanceID>5</rasd:InstanceID><rasd:ResourceSubType>AHCI</rasd:ResourceSubType>
        <rasd:ResourceType>20</rasd:ResourceType></Item>
      <Item><rasd:ElementName>sound</rasd:ElementName><rasd:InstanceID>6</rasd:InstanceID>
        <rasd:ResourceSubType>ensoniq1371</rasd:ResourceSubType><rasd:ResourceType>35</rasd:ResourceType></Item>
      <Item><rasd:AddressOnParent>0</rasd:AddressOnParent><rasd:HostResource>/disk/vmdisk1</rasd:HostResource>
        <rasd:InstanceID>7</rasd:InstanceID><rasd:Parent>5</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>
      <Item><rasd:Connection>Bridged</rasd:Connection><rasd:InstanceID>9</rasd:InstanceID>
        <rasd:ResourceSubType>E1000</rasd:ResourceSubType><rasd:ResourceType>10</rasd:ResourceType></Item>
    </VirtualHardwareSection>
    <vbox:Machine ovf:required="false" version="1.19-linux" uuid="{aa}" name="web 2"><Hardware><RTC localOrUTC="local"/><Network>
        <Adapter slot="0" enabled="false" MACAddress="080027000000"/><Adapter slot="1" enabled="true" MACAddress="0800275A1B2C"/>
        </Network></Hardware></vbox:Machine>
  </VirtualSystem>
</Envelope>
`

// streamed makes a disk as appliances have it, and returns what a VM sees on it.
func streamed(t *testing.T, dir string) (raw string, image []byte) {
	t.Helper()
	raw = filepath.Join(dir, "disk.raw")
	qemu(t, "qemu-img", "create", "-q", "-f", "raw", raw, "64M")
	qemu(t, "qemu-io", "-f", "raw", "-c", "write -P 7 4M 1M", raw)
	qemu(t, "qemu-img", "convert", "-O", "vmdk", "-o", "subformat=streamOptimized", "-f", "raw", raw, filepath.Join(dir, "made.vmdk"))
	image, err := os.ReadFile(filepath.Join(dir, "made.vmdk"))
	if err != nil {
		t.Fatal(err)
	}
	return raw, image
}

type file struct {
	name string
	data []byte
}

// pack makes an archive, and folder a directory, both with a manifest.
func pack(t *testing.T, to string, files ...file) {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		if err := w.WriteHeader(&tar.Header{Name: f.name, Size: int64(len(f.data)), Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(f.data); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(w.Close(), os.WriteFile(to, b.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func folder(t *testing.T, to string, files ...file) {
	t.Helper()
	for _, f := range files {
		if err := errors.Join(os.MkdirAll(to, 0o755), os.WriteFile(filepath.Join(to, f.name), f.data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func sums(files ...file) file {
	text := ""
	for _, f := range files {
		text += fmt.Sprintf("SHA256(%s)= %x\r\n", f.name, sha256.Sum256(f.data))
	}
	return file{"web1.mf", []byte(text)}
}

// bring imports a file to a directory of its own.
func bring(t *testing.T, ctx context.Context, name string, progress Progress) (*Machine, string, error) {
	t.Helper()
	to := filepath.Join(t.TempDir(), "colod")
	m, err := FromFile(t.Context(), name)
	if err != nil || m == nil {
		return m, to, err
	}
	if err := m.Fill(t.Context(), to); err != nil {
		return m, to, err
	}
	return m, to, m.CopyDisks(ctx, progress)
}

func nothing(Disk, float64) {}

// TestAppliance: all disks of an appliance come over, whatever tool has packed it, and in whatever
// form.
func TestAppliance(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	raw, image := streamed(t, dir)
	disk := file{"web1-disk1.vmdk", image}
	described := func(attributes string) file {
		return file{"web1.ovf", []byte(strings.Replace(ofVMware, "FILE", attributes, 1))}
	}
	var gz bytes.Buffer
	w := gzip.NewWriter(&gz)
	if _, err := w.Write(image); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	packed := file{"web1-disk1.vmdk", gz.Bytes()}
	half := len(image) / 2
	first, second := file{"web1-disk1.vmdk.000000000", image[:half]}, file{"web1-disk1.vmdk.000000001", image[half:]}
	at := func(name string) string { return filepath.Join(dir, name) }
	pack(t, at("usual.ova"), described(""), sums(described(""), disk), disk)
	pack(t, at("order.ova"), file{"./web1-disk1.vmdk", image}, sums(disk), file{"./web1.ovf", described("").data})
	pack(t, at("gzip.ova"), described(` ovf:compression="gzip"`), packed, sums(packed))
	pack(t, at("chunks.ova"), described(` ovf:chunkSize="33280"`), second, first, sums(first, second))
	escaped := described(` ovf:chunkSize="999999999"`)
	escaped.data = bytes.Replace(escaped.data, []byte("web1-disk1"), []byte("web%201-disk1"), 1)
	named := file{"web 1-disk1.vmdk", image}
	folder(t, at("folder"), escaped, named, sums(named))
	pack(t, at("virtualbox.ova"), file{"x.ovf", []byte(ofVirtualBox)}, disk)
	for _, name := range []string{"usual.ova", "order.ova", "gzip.ova", "chunks.ova", "folder/web1.ovf", "virtualbox.ova"} {
		t.Run(name, func(t *testing.T) {
			did := map[string]bool{}
			m, to, err := bring(t, t.Context(), at(name), func(d Disk, share float64) {
				if did[d.Doing] = true; share < 0 || share > 1 {
					t.Errorf("%s: share %f", d.Doing, share)
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			qemu(t, "qemu-img", "compare", "-f", "raw", "-F", "qcow2", raw, m.Disks[0].Path)
			if did["unpacking"] != (name == "gzip.ova" || name == "chunks.ova") || did["checking"] != (name != "virtualbox.ova") || !did["copying"] {
				t.Errorf("progress of %v", did)
			}
			if left, _ := filepath.Glob(filepath.Join(to, "*")); len(left) != len(m.Disks) {
				t.Errorf("there are %q", left)
			}
			text, err := m.Describe(place)
			if err != nil {
				t.Fatal(err)
			}
			c, err := config.Parse("/etc/colod/colod.yaml", []byte(node+text))
			if err != nil {
				t.Fatalf("%v\n%s", err, text)
			}
			p, said := &c.Pairs[0], strings.Join(m.Differs, "\n")
			if name == "virtualbox.ova" {
				if p.Name != "web-2" || p.VM.Memory != 1<<30 || p.VM.SMP != 1 || p.VM.UEFI() || p.Network.MAC != "08:00:27:5a:1b:2c" ||
					!m.Local || !strings.Contains(said, "not carried over: sound") {
					t.Errorf("%+v\n%s", p, said)
				}
				return
			}
			if p.Name != "web1" || p.VM.Memory != 1536<<20 || p.VM.SMP != 2 || !p.VM.UEFI() || p.VM.DiskBus != "scsi" || len(p.Disks) != 2 ||
				p.Disks[0].Size != 64<<20 || p.Disks[1].Size != 2<<30 || !p.VM.Screen {
				t.Errorf("%+v", p)
			}
			for _, want := range []string{`the network "VM Network", joins a bridge`, "new UEFI variables", "virtio_scsi",
				"deployed: set them in the VM (hostname)"} {
				if !strings.Contains(said, want) {
					t.Errorf("what differs does not say %q:\n%s", want, said)
				}
			}
		})
	}
	t.Run("without a chunk", func(t *testing.T) {
		b, err := os.ReadFile(raw)
		if err != nil {
			t.Fatal(err)
		}
		pack(t, at("missing.ova"), described(` ovf:chunkSize="16777216"`), file{"web1-disk1.vmdk.000000000", b[:16<<20]},
			file{"web1-disk1.vmdk.000000001", b[16<<20 : 32<<20]}, file{"web1-disk1.vmdk.000000003", b[48<<20:]})
		_, to, err := bring(t, t.Context(), at("missing.ova"), nothing)
		if left, _ := filepath.Glob(filepath.Join(to, "*")); err == nil || !strings.Contains(err.Error(), "copy all its files again") || len(left) > 0 {
			t.Errorf("%v, left %q", err, left)
		}
	})
	t.Run("interrupted", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, to, err := bring(t, ctx, at("gzip.ova"), func(d Disk, _ float64) {
			if d.Doing == "unpacking" {
				cancel()
			}
		})
		if left, _ := filepath.Glob(filepath.Join(to, "*")); !errors.Is(err, context.Canceled) || len(left) > 0 {
			t.Errorf("%v, left %q", err, left)
		}
	})
}

// TestApplianceRefused: a damaged appliance, and one whose names lead elsewhere, is refused with
// its cause, and leaves nothing.
func TestApplianceRefused(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	described := func(from, to string) file {
		return file{"web1.ovf", []byte(strings.Replace(strings.Replace(ofVMware, "FILE", "", 1), from, to, 1))}
	}
	blank := file{"web1-disk1.vmdk", make([]byte, 1<<20)}
	if err := os.WriteFile(at("secret.vmdk"), blank.data, 0o600); err != nil {
		t.Fatal(err)
	}
	pack(t, at("damaged.ova"), described("", ""), blank, sums(file{blank.name, []byte("another")}))
	pack(t, at("description.ova"), described("", ""), blank, sums(file{"web1.ovf", []byte("another")}))
	pack(t, at("missing.ova"), described("", ""))
	pack(t, at("none.ova"), blank)
	pack(t, at("two.ova"), described("", ""), file{"web2.ovf", nil}, blank)
	pack(t, at("cut.ova"), described("", ""), blank)
	if err := os.Truncate(at("cut.ova"), 100<<10); err != nil {
		t.Fatal(err)
	}
	folder(t, at("a"), described("web1-disk1.vmdk", "../secret.vmdk"))
	folder(t, at("b"), described("web1-disk1.vmdk", at("secret.vmdk")))
	folder(t, at("c"), described("web1-disk1.vmdk", "link.vmdk"))
	folder(t, at("d"), described("web1-disk1.vmdk", "&#x9;web1&#xA;.vmdk"))
	if err := os.Symlink(at("secret.vmdk"), at("c/link.vmdk")); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"damaged.ova":     `"web1-disk1.vmdk" of ` + at("damaged.ova") + " is damaged: its checksum is",
		"description.ova": `"web1.ovf" of ` + at("description.ova") + " is damaged",
		"missing.ova":     `does not hold "web1-disk1.vmdk"`,
		"none.ova":        "no description of a VM",
		"two.ova":         "import web1.ovf, and then web2.ovf",
		"cut.ova":         "is incomplete",
		"a/web1.ovf":      "not in its directory",
		"b/web1.ovf":      "not in its directory",
		"c/web1.ovf":      "path escapes",
		"d/web1.ovf":      `"\tweb1\n.vmdk", which belongs to`,
	} {
		m, err := FromFile(t.Context(), at(name))
		if err == nil && name == "damaged.ova" { // found when it is copied
			err = m.prepare(t.Context(), dir, nothing)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
	for _, c := range []struct{ from, to, want string }{
		{`ovf:capacity="64"`, `ovf:capacity="lots"`, `its capacity "lots" byte * 2^20 is no size`},
		{"VirtualQuantity>1536<", "VirtualQuantity>lots<", `memory: "lots"`},
		{`ovf:fileRef="file1"`, `ovf:fileRef="file7"`, `its file "file7" is not among the files`},
		{"ovf:/disk/vmdisk1", "ovf:/disk/vmdisk7", `disk "ovf:/disk/vmdisk7" is not among its disks`},
		{`ovf:fileRef="file1"`, `ovf:fileRef="file1" ovf:parentRef="vmdisk2"`, "delete the VM's snapshots"},
		{"</Envelope>", "", "cannot be read"},
	} {
		a := &appliance{members: map[string]member{blank.name: {}}}
		if _, err := FromOVF(described(c.from, c.to).data, a, "web1"); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.to, err, c.want)
		}
	}
}

// TestLargeMembers: an archive may hold files of more than 8 GiB, for which tools write the size in
// two ways.
func TestLargeMembers(t *testing.T) {
	for _, format := range []tar.Format{tar.FormatGNU, tar.FormatPAX} {
		name := filepath.Join(t.TempDir(), "large.ova")
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		const large = 9 << 30
		for _, size := range []int64{large, 7} {
			w := tar.NewWriter(f)
			if err := w.WriteHeader(&tar.Header{Name: fmt.Sprint(size), Size: size, Mode: 0o644, Format: format}); err != nil {
				t.Fatal(err)
			}
			at, err := f.Seek((size+511)&^511, io.SeekCurrent) // a hole
			if err == nil {
				err = f.Truncate(at + 1024)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		a, err := openOVA(name)
		if err != nil {
			t.Fatal(err)
		}
		if m, after := a.members[fmt.Sprint(int64(large))], a.members["7"]; m.size != large || after.size != 7 || after.offset < m.offset+large {
			t.Errorf("%v: %+v", format, a.members)
		}
	}
}

// FuzzFromOVF: no text makes it panic, and what it accepts can be described.
func FuzzFromOVF(f *testing.F) {
	f.Add([]byte(ofVMware))
	f.Add([]byte(ofVirtualBox))
	f.Add([]byte(standard))
	f.Fuzz(func(t *testing.T, text []byte) {
		a := &appliance{members: map[string]member{"web1-disk1.vmdk": {size: 1 << 20}}}
		_, _ = parseManifest(text)
		if m, err := FromOVF(text, a, "web1"); err == nil && len(m.Cards) <= len(place.Taps) {
			_, _ = m.Describe(place) // may be refused, by the configuration's own checks
		}
	})
}

// TestInputOnlyIfUnpacked: without an unpacked file, descriptor 4 is whatever the starting process
// has open, and Landlock may refuse a rule for it.
func TestInputOnlyIfUnpacked(t *testing.T) {
	for _, file := range []*os.File{nil, os.Stdin} {
		i := Image{Path: "web1.ova", part: &part{file: file}}
		if read := i.reading().Read; slices.Contains(read, Input) != (file != nil) {
			t.Errorf("unpacked: %v, and qemu-img may read %v", file != nil, read)
		}
	}
}
