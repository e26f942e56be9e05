package vmimport

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/need"
)

const ofWorkstation = `#!/usr/bin/vmware
.encoding = "windows-1252"
config.version = "8"
virtualHW.version = "19"
displayName = "B|FCro |22web|22"
guestOS = "debian11-64"
memsize = "2048"
numvcpus = "2"
ide1:0.present = "TRUE"
ide1:0.deviceType = "cdrom-image"
ide1:0.fileName = "/iso/debian.iso"
sata0:1.present = "FALSE"
sata0:1.fileName = "gone.vmdk"
scsi0:10.fileName = "data.vmdk"
scsi0:10.present = "TRUE"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "D:\VMs\web\web.vmdk"
ethernet0.present = "TRUE"
ethernet0.connectionType = "bridged"
ethernet0.addressType = "generated"
ethernet0.generatedAddress = "00:0c:29:5a:1b:2c"
uuid.bios = "56 4d 12 34 56 78 9a bc-de f0 12 34 56 78 9a bc"
firmware = efi # as people add it
`

// TestVMX: a VM of VMware comes over with all its disks, in the order of its controller. One that
// has snapshots does not.
func TestVMX(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"web.vmdk", "data.vmdk"} {
		qemu(t, "qemu-img", "create", "-q", "-f", "vmdk", at(name), "8M")
	}
	if err := os.WriteFile(at("web.vmx"), []byte(strings.ReplaceAll(ofWorkstation, "\n", "\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := FromFile(t.Context(), at("web.vmx"))
	if err == nil {
		err = m.Fill(t.Context(), at("colod"))
	}
	if err != nil {
		t.Fatal(err)
	}
	if m.Name != "Buro-web" || m.SMP != 2 || m.Memory != 2<<30 || !m.UEFI || len(m.Disks) != 2 || m.Disks[0].Source != at("web.vmdk") ||
		m.Disks[1].Source != at("data.vmdk") ||
		len(m.Cards) != 1 || m.Cards[0].MAC.String() != "00:0c:29:5a:1b:2c" {
		t.Errorf("%+v", m)
	}
	said := strings.Join(m.Differs, "\n")
	for _, want := range []string{`where the VM names D:\VMs\web\web.vmdk`, "CD ide1:0 is not carried over",
		`the network "bridged", joins a bridge`, "initial RAM disk"} {
		if !strings.Contains(said, want) {
			t.Errorf("what differs does not say %q:\n%s", want, said)
		}
	}

	qemu(t, "qemu-img", "create", "-q", "-f", "vmdk", "-b", at("data.vmdk"), "-F", "vmdk", at("web-000001.vmdk"))
	if err := os.WriteFile(at("web.vmx"), []byte(strings.Replace(ofWorkstation, `D:\VMs\web\web.vmdk`, "web-000001.vmdk", 1)),
		0o600); err != nil {
		t.Fatal(err)
	}
	if m, err = FromFile(t.Context(), at("web.vmx")); err == nil {
		err = m.Fill(t.Context(), at("colod"))
	}
	if err == nil || !strings.Contains(err.Error(), "delete the VM's snapshots in VMware first") {
		t.Errorf("a disk with a snapshot: %v", err)
	}
	for line, want := range map[string]string{`memsize = "lots"`: "memsize", `numvcpus = "0"`: "numvcpus",
		`ethernet0.present = "FALSE"`: "no network card", `scsi0:0.fileName = "../other/x.vmdk"`: "missing in its directory"} {
		a, err := openFolder(at("web.vmx"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := FromVMX([]byte(ofWorkstation+line+"\n"), a, "web"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
		a.close()
	}
}

// TestTwoDatastores: the disks of a VM may have the same name on different datastores. None is
// taken for the other one.
func TestTwoDatastores(t *testing.T) {
	a := &appliance{members: map[string]member{"web.vmdk": {path: "/here/web.vmdk"}}}
	const far = "/vmfs/volumes/DATA/web/web.vmdk"
	for _, c := range []struct{ first, second, missing string }{{"web.vmdk", far, "scsi0:10"}, {far, "web.vmdk", "scsi0:0"}} {
		text := strings.NewReplacer(`D:\VMs\web\web.vmdk`, c.first, "data.vmdk", c.second).Replace(ofWorkstation)
		want := "disk " + c.missing + " (" + far + ") is missing"
		if m, err := FromVMX([]byte(text), a, "web"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", m, err, want)
		}
	}
}

// TestHyperV: the size of a VHD is what Hyper-V says, and one that needs another file is refused.
func TestHyperV(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	for name, options := range map[string]string{"fixed.vhd": "subformat=fixed,force_size=on",
		"dynamic.vhd": "subformat=dynamic,force_size=on", "other.vhd": "subformat=dynamic,force_size=on"} {
		image := filepath.Join(dir, name)
		qemu(t, "qemu-img", "create", "-q", "-f", "vpc", "-o", options, image, "9M")
		if name == "other.vhd" {
			byVirtualBox(t, image)
		}
		img, err := Inspect(t.Context(), image, "")
		if err != nil || img.Format != "vpc" || img.Size != 9<<20 {
			t.Errorf("%s: %v, %+v", name, err, img)
		}
		m := ForImage("web", image, "")
		if err = m.Fill(t.Context(), filepath.Join(dir, name+".d")); err == nil {
			err = m.CopyDisks(t.Context(), func(Disk, float64) {})
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		b, err := os.ReadFile(image)
		if err != nil {
			t.Fatal(err)
		}
		binary.BigEndian.PutUint32(b[len(b)-512+60:], 4)
		if err := os.WriteFile(image, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Inspect(t.Context(), image, ""); err == nil || !strings.Contains(err.Error(), "delete the VM's checkpoints") {
			t.Errorf("%s, differencing: %v", name, err)
		}
	}
}

// byVirtualBox makes both footers of a dynamic VHD with 9 MiB say what those of VirtualBox do.
// qemu-img believes their geometry, which lacks some sectors.
func byVirtualBox(t *testing.T, image string) {
	t.Helper()
	b, err := os.ReadFile(image)
	if err != nil {
		t.Fatal(err)
	}
	for _, foot := range [][]byte{b[:512], b[len(b)-512:]} {
		copy(foot[28:], "vbox")
		copy(foot[56:], []byte{1, 15, 4, 17}) // 271 cylinders, heads, sectors
		clear(foot[64:68])
		var sum uint32
		for _, c := range foot {
			sum += uint32(c)
		}
		binary.BigEndian.PutUint32(foot[64:], ^sum)
	}
	if err := os.WriteFile(image, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestPartitions: a disk that has only a loader for UEFI, as of a VM of Hyper-V's second
// generation, boots by that. Images for clouds have both loaders.
func TestPartitions(t *testing.T) {
	need.Programs(t, "sfdisk")
	dir := t.TempDir()
	for name, c := range map[string]struct {
		table string
		want  partitions
	}{
		"Debian": {"label: gpt\nsize=1M, type=U\ntype=L\n", partitions{uefi: true}},
		"Windows": {"label: gpt\nsize=1M, type=U\nsize=1M, " +
			"type=E3C9E316-0B5C-4DB8-817D-F92DF00215AE\ntype=EBD0A0A2-B9E5-4433-87C0-68B6B72699C7\n", partitions{uefi: true, windows: true}},
		"cloud": {"label: gpt\nsize=1M, type=21686148-6449-6E6F-744E-656564454649\nsize=1M, type=U\ntype=L\n", partitions{}},
		"BIOS":  {"label: dos\nsize=1M, type=83, bootable\ntype=ef\n", partitions{}},
		"MBR":   {"label: dos\nsize=1M, type=ef\ntype=83\n", partitions{uefi: true}},
	} {
		raw, image := filepath.Join(dir, name+".raw"), filepath.Join(dir, name+".vhdx")
		qemu(t, "sh", "-c", `truncate -s 8M "$0" && printf "$1" | sfdisk -q "$0" && qemu-img convert -f raw -O vhdx "$0" "$2"`, raw,
			c.table, image)
		head := make([]byte, bootSectors*512)
		if _, err := (&Image{Path: image, Format: "vhdx", Size: 8 << 20}).reader(t.Context(), false).ReadAt(head, 0); err != nil {
			t.Fatal(err)
		}
		if is := partitionsOf(head); is != c.want {
			t.Errorf("%s: %+v, want %+v", name, is, c.want)
		}
		if name != "Windows" {
			continue
		}
		m := ForImage("web", image, "")
		if err := m.Fill(t.Context(), dir); err != nil || !m.UEFI || !strings.Contains(strings.Join(m.Differs, "\n"), "boots by UEFI, "+
			"because its disk has a loader for that") {
			t.Errorf("%v, %+v", err, m)
		}
		m = ForImage("web", image, "")
		m.BootBy(false)
		if err := m.Fill(t.Context(), dir); err != nil || m.UEFI || !m.Local || !strings.Contains(strings.Join(m.Differs, "\n"), "seems to be Windows") {
			t.Errorf("BIOS by order of the user: %v, %+v", err, m)
		}
	}
}

// FuzzFromVMX: no text makes it panic, and what it accepts can be described.
func FuzzFromVMX(f *testing.F) {
	f.Add([]byte(ofWorkstation))
	f.Fuzz(func(t *testing.T, text []byte) {
		a := &appliance{members: map[string]member{"web.vmdk": {size: 1 << 20}, "data.vmdk": {size: 1 << 20}}}
		if m, err := FromVMX(text, a, "web"); err == nil && len(m.Cards) <= len(place.Taps) {
			_, _ = m.Describe(place) // may be refused, by the configuration's own checks
		}
	})
}

// FuzzPartitions: no disk makes it panic.
func FuzzPartitions(f *testing.F) {
	f.Add(append(append(make([]byte, 510), 0x55, 0xaa), "EFI PART"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		partitionsOf(b)
		volumesOf(b)
	})
}
