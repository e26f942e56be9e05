package vmimport

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/disk"
)

// The volume of the tests: clusters of 4 KiB, the records of files from cluster 4 on, and names of
// directories from cluster 256 on.
const (
	testCluster = 4096
	testMemory  = 2 // the cluster of hiberfil.sys
	testRecords = 4
	testNames   = 256
	testVolume  = 4 << 20
)

// ntfsWith makes an NTFS file system with these files, which are empty. The names of each directory
// are in clusters of their own, and those of every second one in two pieces.
func ntfsWith(files ...string) []byte {
	b := make([]byte, testVolume)
	copy(b[3:], "NTFS    ")
	binary.LittleEndian.PutUint16(b[0x0b:], 512)
	b[0x0d], b[0x40] = testCluster/512, 0xf6 // records of 1<<10 bytes
	binary.LittleEndian.PutUint64(b[0x30:], testRecords)
	record := func(number int, attributes ...[]byte) {
		r := b[testRecords*testCluster+1024*number:][:1024]
		copy(r, "FILE")
		binary.LittleEndian.PutUint16(r[0x14:], 0x38)
		r[0x16] = 1 // in use
		at := 0x38
		for _, a := range attributes {
			at += copy(r[at:], a)
		}
		binary.LittleEndian.PutUint32(r[at:], 0xffffffff)
		markSectors(r)
	}
	type folder struct{ names map[string]int }
	folders, next := map[int]*folder{rootFolder: {map[string]int{}}}, 24
	for _, path := range files {
		at := rootFolder
		parts := strings.Split(path, "/")
		for i, name := range parts {
			number, ok := folders[at].names[name]
			if !ok {
				number, next = next, next+1
				folders[at].names[name] = number
				if i < len(parts)-1 {
					folders[number] = &folder{map[string]int{}}
				} else if name == "hiberfil.sys" {
					record(number, elsewhere(kindContent, []byte{0x11, 1, testMemory}))
				} else {
					record(number)
				}
			}
			at = number
		}
	}
	cluster := testNames
	for number, f := range folders {
		root := make([]byte, 32+16)
		binary.LittleEndian.PutUint32(root[8:], testCluster)
		binary.LittleEndian.PutUint32(root[16:], 16) // where its names begin, and end
		binary.LittleEndian.PutUint32(root[20:], 32)
		root[16+16+12] = 2 // the last one
		var blocks [][]byte
		block := func() []byte {
			k := make([]byte, testCluster)
			copy(k, "INDX")
			binary.LittleEndian.PutUint32(k[24:], 0x28)
			blocks = append(blocks, k)
			return k
		}
		k, at := block(), 0x40
		for name, file := range f.names {
			text := utf16.Encode([]rune(name))
			size := (0x52 + 2*len(text) + 7) &^ 7
			if at+size+16 > testCluster {
				binary.LittleEndian.PutUint32(k[28:], uint32(at+16-24))
				binary.LittleEndian.PutUint16(k[at+8:], 16)
				k[at+12] = 2
				k, at = block(), 0x40
			}
			binary.LittleEndian.PutUint64(k[at:], uint64(file)|1<<48)
			binary.LittleEndian.PutUint16(k[at+8:], uint16(size))
			k[at+0x50] = byte(len(text))
			for i, c := range text {
				binary.LittleEndian.PutUint16(k[at+0x52+2*i:], c)
			}
			at += size
		}
		binary.LittleEndian.PutUint32(k[28:], uint32(at+16-24))
		binary.LittleEndian.PutUint16(k[at+8:], 16)
		k[at+12] = 2
		var runs []byte
		was := 0
		for i, k := range blocks {
			markSectors(k)
			copy(b[cluster*testCluster:], k)
			runs = append(runs, 0x21, 1, byte(cluster-was), byte((cluster-was)>>8))
			was = cluster
			if cluster++; i%2 == 0 {
				cluster++ // the next piece is not behind this one
			}
		}
		record(number, resident(kindIndex, root), elsewhere(kindMoreIndex, runs))
	}
	record(theRecords, elsewhere(kindContent, []byte{0x22, testNames - testRecords, 0, testRecords, 0}))
	return b
}

// markSectors does what NTFS does with the last bytes of each sector: see mended.
func markSectors(b []byte) {
	at, n := 0x28, len(b)/512+1
	if string(b[:4]) == "FILE" {
		at = 0x30
	}
	binary.LittleEndian.PutUint16(b[4:], uint16(at))
	binary.LittleEndian.PutUint16(b[6:], uint16(n))
	b[at], b[at+1] = 7, 0
	for i := 1; i < n; i++ {
		copy(b[at+2*i:at+2*i+2], b[i*512-2:])
		b[i*512-2], b[i*512-1] = 7, 0
	}
}

func resident(kind uint32, content []byte) []byte {
	a := make([]byte, (24+len(content)+7)&^7)
	binary.LittleEndian.PutUint32(a, kind)
	binary.LittleEndian.PutUint32(a[4:], uint32(len(a)))
	binary.LittleEndian.PutUint32(a[0x10:], uint32(len(content)))
	binary.LittleEndian.PutUint16(a[0x14:], 24)
	copy(a[24:], content)
	return a
}

func elsewhere(kind uint32, runs []byte) []byte {
	a := make([]byte, (0x40+len(runs)+1+7)&^7)
	binary.LittleEndian.PutUint32(a, kind)
	binary.LittleEndian.PutUint32(a[4:], uint32(len(a)))
	a[8] = 1
	binary.LittleEndian.PutUint16(a[0x20:], 0x40)
	copy(a[0x40:], runs)
	return a
}

// windowsDisk writes a disk with Windows as its installation leaves it, and further files.
func windowsDisk(t *testing.T, format string, files ...string) string {
	t.Helper()
	need.Programs(t, "qemu-img")
	for i := range 200 {
		files = append(files, fmt.Sprintf("Windows/System32/drivers/driver %d.sys", i))
	}
	b := make([]byte, 2<<20, 8<<20)
	b = append(b, ntfsWith(append(files, "Windows/System32/config/SYSTEM", "bootmgr", "Program Files/Common Files/x.txt")...)...)
	b = append(b, make([]byte, 1<<20)...)
	b[446], b[446+4] = 0x80, 7
	binary.LittleEndian.PutUint32(b[446+8:], 2<<20/512)
	binary.LittleEndian.PutUint32(b[446+12:], testVolume/512)
	b[510], b[511] = 0x55, 0xaa
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "win."+format)
	if err := os.WriteFile(raw, b, 0o600); err != nil {
		t.Fatal(err)
	}
	qemu(t, "qemu-img", "convert", "-f", "raw", "-O", format, raw, image)
	return image
}

// TestWindows: Windows gets the machine that it needs, and devices for which it has drivers,
// wherever it comes from.
func TestWindows(t *testing.T) {
	const vmx = "virtualHW.version = \"19\"\nguestOS = \"windows2019srv-64\"\nmemsize = \"4096\"\nscsi0:0.fileName = \"win.vmdk\"\nethernet0.present = \"TRUE\"\n"
	const proxmox = "ostype: win10\nmemory: 4096\n%s: %s,format=qcow2\nnet0: %s,bridge=vmbr0\n"
	const libvirt = `<domain type='kvm'><name>win</name><memory unit='MiB'>4096</memory><os><type machine='pc-q35-7.2'>hvm</type></os>
		<features><hyperv mode='custom'><relaxed state='on'/><spinlocks state='on' retries='8191'/></hyperv></features>
		<clock offset='localtime'><timer name='hypervclock' present='yes'/></clock>
		<devices><disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='%s'/><target dev='sda' bus='%s'/></disk>
		<interface type='bridge'><source bridge='br0'/><model type='%s'/><address type='pci' bus='0x01' slot='0x00'/></interface><video/></devices></domain>`
	drivers := []string{"Windows/System32/drivers/viostor.sys", "Windows/System32/DriverStore/FileRepository/netkvm.inf_amd64_1/netkvm.sys"}
	for _, c := range []struct {
		name, format string
		files        []string
		read         func(image string) (*Machine, error)
		bus          disk.Bus
		card         string
		agent        bool
	}{
		{"VMware", "vmdk", nil, func(image string) (*Machine, error) {
			a, err := openFolder(image)
			if err != nil {
				return nil, err
			}
			defer a.close()
			return FromVMX([]byte(vmx), a, "win")
		}, disk.IDE, "e1000e", false},
		{"Hyper-V", "vhdx", nil, func(image string) (*Machine, error) { return ForImage("win", image, ""), nil }, disk.IDE, "e1000e", false},
		{"prepared by virt-v2v", "qcow2", []string{"Windows/System32/drivers/vioscsi.sys", "Windows/Drivers/VirtIO/netkvm.inf"},
			func(image string) (*Machine, error) { return ForImage("win", image, ""), nil }, disk.SCSI, "virtio", false},
		{"with drivers and agent", "qcow2", append(drivers, "Program Files/Qemu-ga/qemu-ga.exe"),
			func(image string) (*Machine, error) { return ForImage("win", image, "qcow2"), nil }, disk.Virtio, "virtio", true},
		{"Proxmox VE with SATA", "qcow2", nil, func(image string) (*Machine, error) {
			return FromProxmox(fmt.Appendf(nil, proxmox, "sata0", image, "e1000"), nil, "100")
		}, disk.IDE, "e1000e", false},
		{"Proxmox VE with virtio", "qcow2", nil, func(image string) (*Machine, error) {
			return FromProxmox(fmt.Appendf(nil, proxmox, "virtio0", image, "virtio"), nil, "100")
		}, disk.Virtio, "virtio", false},
		{"libvirt with SATA", "qcow2", nil, func(image string) (*Machine, error) {
			return FromDomain(fmt.Appendf(nil, libvirt, image, "sata", "e1000e"))
		}, disk.IDE, "e1000e", false},
		{"libvirt with SATA and drivers", "qcow2", drivers, func(image string) (*Machine, error) {
			return FromDomain(fmt.Appendf(nil, libvirt, image, "sata", "e1000e"))
		}, disk.Virtio, "virtio", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, err := c.read(windowsDisk(t, c.format, c.files...))
			if err == nil {
				err = m.Fill(t.Context(), "/var/lib/colod-images")
			}
			if err != nil {
				t.Fatal(err)
			}
			text, err := m.Describe(place)
			if err != nil {
				t.Fatal(err)
			}
			cfg, err := config.Parse("/etc/colod/colod.yaml", []byte(node+text))
			if err != nil {
				t.Fatalf("%v\n%s", err, text)
			}
			p := &cfg.Pairs[0]
			if p.VM.DiskBus != string(c.bus) || p.Network.Model != c.card || p.VM.OwnAgent() != c.agent {
				t.Errorf("disks on %s, network card %s, agent %t; want %s, %s, %t", p.VM.DiskBus, p.Network.Model, p.VM.OwnAgent(), c.bus, c.card, c.agent)
			}
			if !strings.Contains(p.VM.CPU, ",hv_time,") || !strings.Contains(text, "base=localtime") || !p.VM.Screen || p.VM.Grace.String() != windowsGrace {
				t.Errorf("the machine is not one for Windows:\n%s", text)
			}
			said := strings.Join(m.Differs, "\n")
			if !strings.Contains(said, "seems to be Windows") || strings.Contains(said, "initial RAM disk") || strings.Contains(said, "the screen") || strings.Contains(said, "hyperv") ||
				strings.Contains(said, "every Linux") {
				t.Errorf("what differs: %s", said)
			}
			back, err := ToDomain(p, []string{"/d/0.qcow2"}, nil, nil)
			if err != nil || !strings.Contains(back, `<tlbflush state="on">`) || strings.Contains(back, `name="hv_`) {
				t.Errorf("back to libvirt: %v\n%s", err, back)
			}
		})
	}
}

// TestHibernated: the file is there whenever hibernation is on. Only its signature tells the state.
func TestHibernated(t *testing.T) {
	for signature, isRefused := range map[string]bool{"hibr": true, "HIBR": true, "WAKE": false, "\x00": false} {
		image := windowsDisk(t, "raw", "hiberfil.sys")
		m, dir := ForImage("win", image, "raw"), t.TempDir()
		must.OK(t, m.Fill(t.Context(), dir))
		b, err := os.ReadFile(image) // colod protect shuts the VM down after Fill
		must.OK(t, err)
		copy(b[2<<20+testMemory*testCluster:], signature)
		must.OK(t, os.WriteFile(image, b, 0o600))
		err = m.CopyDisks(t.Context(), func(Disk, float64) {})
		if (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), "powercfg") {
			t.Errorf("%q: %v", signature, err)
		}
	}
}

// TestLocked: what is encrypted cannot be looked into, and its owner is told to have the key.
func TestLocked(t *testing.T) {
	b := ntfsWith("x")
	copy(b[3:], "-FVE-FS-")
	if is := findWindows(bytes.NewReader(b), []int64{0}); !is.locked || is.found {
		t.Errorf("%+v", is)
	}
}

// FuzzWindows: no file system makes it panic.
func FuzzWindows(f *testing.F) {
	whole := ntfsWith("Windows/System32/drivers/viostor.sys")
	f.Add(0, []byte{0})
	f.Add(testRecords*testCluster+0x30, []byte("\xff\xff"))
	f.Fuzz(func(t *testing.T, at int, change []byte) {
		b := bytes.Clone(whole)
		if at >= 0 && at < len(b) {
			copy(b[at:], change)
		}
		findWindows(bytes.NewReader(b), []int64{0})
	})
}
