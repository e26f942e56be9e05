package image

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// elfFile returns a program that needs no library, or a module, with text in its section .modinfo.
func elfFile(text string) string {
	const names = "\x00.modinfo\x00"
	h := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(elf.EM_X86_64), Version: 1, Shoff: 64, Ehsize: 64, Shentsize: 64, Shnum: 3, Shstrndx: 1}
	copy(h.Ident[:], elf.ELFMAG+"\x02\x01\x01")
	var out bytes.Buffer
	_ = binary.Write(&out, binary.LittleEndian, h)
	_ = binary.Write(&out, binary.LittleEndian, []elf.Section64{
		{},
		{Type: uint32(elf.SHT_STRTAB), Off: 256, Size: uint64(len(names))},
		{Name: 1, Type: uint32(elf.SHT_PROGBITS), Off: uint64(256 + len(names)), Size: uint64(len(text))},
	})
	return out.String() + names + text
}

// testPackage is a package of a test's archive. A file whose content begins with "->" is a link.
type testPackage struct {
	depends string
	files   map[string]string
}

func (p testPackage) deb(t *testing.T) []byte {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for _, name := range sortedKeys(p.files) {
		if target, ok := strings.CutPrefix(p.files[name], "->"); ok {
			must.OK(t, w.WriteHeader(&tar.Header{Name: "." + name, Typeflag: tar.TypeSymlink, Linkname: target}))
			continue
		}
		must.OK(t, w.WriteHeader(&tar.Header{Name: "." + name, Mode: 0o755, Size: int64(len(p.files[name]))}))
		_, err := w.Write([]byte(p.files[name]))
		must.OK(t, err)
	}
	must.OK(t, w.Close())
	return fmt.Appendf(nil, "!<arch>\n%-48s%-10d`\n2.0\n%-48s%-10d`\n%-48s%-10d`\n%s", "debian-binary", 4, "control.tar", 0, "data.tar", data.Len(), data.Bytes())
}

// useSystem makes the real apt see only these packages, without lists of them yet, on a system of
// this name.
func useSystem(t *testing.T, name string, packages map[string]testPackage) {
	dir := t.TempDir()
	write := func(name string, data []byte) {
		must.OK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must.OK(t, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	var index []byte
	for name, p := range packages {
		deb := p.deb(t)
		write("archive/"+name+".deb", deb)
		index = fmt.Appendf(index, "Package: %s\nVersion: 1\nArchitecture: all\nDepends: %s\nFilename: ./%[1]s.deb\nSize: %[3]d\nSHA256: %x\nDescription: x\n\n",
			name, p.depends, len(deb), sha256.Sum256(deb))
	}
	write("archive/Packages", index)
	write("etc/apt/sources.list", []byte("deb [trusted=yes] copy:"+dir+"/archive ./\n"))
	for _, empty := range []string{"var/lib/dpkg/status", "var/lib/apt/lists/partial/.keep", "var/cache/apt/archives/partial/.keep"} {
		write(empty, nil)
	}
	write("apt.conf", fmt.Appendf(nil, "Dir %q;\nDir::State::status %q;\nAPT::Sandbox::User root;\n", dir, dir+"/var/lib/dpkg/status"))
	t.Setenv("APT_CONFIG", dir+"/apt.conf")
	write("os-release", []byte("PRETTY_NAME=\"A system\"\nID=test\nVERSION_CODENAME=\""+name+"\"\n"))
	before := osRelease
	osRelease = dir + "/os-release"
	t.Cleanup(func() { osRelease = before })
}

// testModules are drivers with their .modinfo, as in Linux 6.1.
var testModules = map[string]string{
	"virtio_ring": "", "virtio": "depends=virtio_ring", "virtio_pci": "depends=virtio_ring,virtio", "failover": "depends=",
	"virtio_net": "license=GPL\x00depends=virtio,failover", "virtio_blk": "depends=virtio", "button": "", "evdev": "",
	"pvpanic": "", "pvpanic-mmio": "depends=pvpanic", "crc32c_generic": "", "jbd2": "", "ext4": "softdep=pre: crc32c post: absent\x00depends=jbd2",
	"virtio_console": "depends=virtio", "virtio_scsi": "depends=virtio", "sr_mod": "", "unused": "",
}

// kernelFiles returns the files of release 6.0 below lib. Each module is compressed by a program.
func kernelFiles(t *testing.T, lib, ext, compressor string, builtIn ...string) map[string]string {
	dir := lib + "/modules/6.0/"
	files := map[string]string{dir + "modules.builtin": ""}
	for name, info := range testModules {
		cmd := exec.Command(compressor)
		cmd.Stdin = strings.NewReader(elfFile(info))
		data, err := cmd.Output()
		must.OK(t, err)
		files[dir+"kernel/drivers/"+name+".ko"+ext] = string(data)
	}
	for _, name := range builtIn {
		delete(files, dir+"kernel/drivers/"+name+".ko"+ext)
		files[dir+"modules.builtin"] += "kernel/elsewhere/" + name + ".ko\n"
	}
	return files
}

const testBusybox = "\x00init\x00reboot\x00sh\x00true\x00"

// debian12 has the layout of Debian 12, which the cases change.
func debian12(t *testing.T) map[string]testPackage {
	one := func(name, text string) testPackage { return testPackage{files: map[string]string{name: elfFile(text)}} }
	kernel := kernelFiles(t, "/lib", "", "cat")
	kernel["/boot/vmlinuz-6.0"] = "kernel"
	return map[string]testPackage{
		"linux-image-cloud-amd64": {depends: "linux-image-6.0 (= 1)"},
		"linux-image-6.0":         {depends: "kmod, linux-base (>= 4)", files: kernel},
		"busybox-static":          {files: map[string]string{"/bin/busybox": elfFile(testBusybox), "/usr/bin/busybox": "->/bin/busybox"}},
		"openssh-server":          one("/usr/sbin/sshd", "sshd"),
		"redis-server":            {depends: "libvirtual1", files: map[string]string{"/usr/bin/redis-server": "->redis-cli"}},
		"redis-tools":             one("/usr/bin/redis-cli", "redis"),
		"iperf3":                  one("/usr/bin/iperf3", "iperf3"),
		"tcc":                     one("/usr/bin/tcc", "tcc"),
		"qemu-guest-agent":        one("/usr/sbin/qemu-ga", "agent"),
	}
}

func buildGuest(t *testing.T, cache string) (*Image, error) {
	program := filepath.Join(t.TempDir(), "colod")
	must.OK(t, os.WriteFile(program, []byte(elfFile("colod")), 0o755))
	return Builder{Dir: cache, Program: program}.Build(t.Context())
}

const newSSHD = "\x00/usr/lib/openssh/sshd-session\x00/usr/lib/openssh/sshd-auth\x00persourcepenalties\x00"

func TestLayoutsOfDistributions(t *testing.T) {
	need.Programs(t, "xz")
	const allModules = "virtio_ring.ko virtio.ko virtio_pci.ko failover.ko virtio_net.ko virtio_blk.ko button.ko evdev.ko pvpanic.ko pvpanic_mmio.ko"
	const diskModules = "crc32c_generic.ko jbd2.ko ext4.ko"
	vmlinuz := map[string]string{"/boot/vmlinuz-6.0": "kernel"}
	cache := t.TempDir() // shared, so that each case fails if it gets the VM of the case before
	for _, c := range []struct {
		name        string
		change      func(p map[string]testPackage)
		order, disk string
		files       map[string]string
	}{
		{"debian12", func(map[string]testPackage) {}, allModules, diskModules, map[string]string{"etc/ssh/sshd_config": sshdConfig}},
		{"debian13", func(p map[string]testPackage) {
			kernel := kernelFiles(t, "/usr/lib", ".xz", "xz", "virtio_ring", "virtio", "virtio_pci")
			maps.Copy(kernel, vmlinuz)
			p["linux-image-6.0"] = testPackage{files: kernel}
			p["busybox-static"] = testPackage{files: map[string]string{"/usr/bin/busybox": elfFile(testBusybox)}}
			p["openssh-server"] = testPackage{files: map[string]string{
				"/usr/sbin/sshd": elfFile(newSSHD), "/usr/lib/openssh/sshd-session": elfFile("session"), "/usr/lib/openssh/sshd-auth": elfFile("auth"),
			}}
		}, strings.TrimPrefix(allModules, "virtio_ring.ko virtio.ko virtio_pci.ko "), diskModules, map[string]string{
			"usr/lib/openssh/sshd-session": elfFile("session"), "usr/lib/openssh/sshd-auth": elfFile("auth"),
			"etc/ssh/sshd_config": sshdConfig + "PerSourcePenalties no\n",
		}},
		{"ubuntu", func(p map[string]testPackage) {
			// The small kernel lacks a driver, which the large one has in a package of its own.
			const extra = "/lib/modules/6.0/kernel/drivers/pvpanic-mmio.ko.zst"
			modules := kernelFiles(t, "/lib", ".zst", "zstd", "ext4")
			p["linux-modules-extra-6.0"] = testPackage{files: map[string]string{extra: modules[extra]}}
			delete(modules, extra)
			delete(p, "linux-image-cloud-amd64")
			p["linux-image-virtual"] = testPackage{depends: "linux-image-6.0"}
			p["linux-image-generic"] = testPackage{depends: "linux-image-6.0, linux-modules-extra-6.0, linux-firmware"}
			p["linux-image-6.0"] = testPackage{depends: "kmod, linux-modules-6.0", files: vmlinuz}
			p["linux-modules-6.0"] = testPackage{files: modules}
			delete(p, "redis-server")
			delete(p, "redis-tools")
			p["valkey-server"] = testPackage{files: map[string]string{"/usr/bin/valkey-server": "->valkey-cli"}}
			p["valkey-tools"] = testPackage{files: map[string]string{"/usr/bin/valkey-cli": elfFile("valkey")}}
		}, allModules, "", map[string]string{"usr/bin/redis-server": elfFile("valkey")}},
		{"proxmox", func(p map[string]testPackage) {
			kernel := kernelFiles(t, "/usr/lib", ".gz", "gzip")
			maps.Copy(kernel, vmlinuz)
			delete(p, "linux-image-cloud-amd64")
			p["proxmox-default-kernel"] = testPackage{depends: "proxmox-kernel-6.0"}
			p["proxmox-kernel-6.0"] = testPackage{depends: "pve-firmware, proxmox-kernel-6.0-pve-signed | proxmox-kernel-6.0-pve"}
			p["proxmox-kernel-6.0-pve-signed"] = testPackage{files: kernel}
			p["busybox"] = p["busybox-static"]
			delete(p, "busybox-static")
			p["qemu-guest-agent"] = testPackage{files: map[string]string{"/usr/bin/qemu-ga": elfFile("moved")}}
		}, allModules, diskModules, map[string]string{"usr/sbin/qemu-ga": elfFile("moved")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			packages := debian12(t)
			c.change(packages)
			useSystem(t, c.name, packages)
			img, err := buildGuest(t, cache)
			must.OK(t, err)
			if kernel, _ := os.ReadFile(img.Kernel); string(kernel) != "kernel" || img.Version != "6.0" {
				t.Errorf("kernel %q of release %q", kernel, img.Version)
			}
			initrd, err := os.ReadFile(img.Initrd)
			must.OK(t, err)
			_, files := readCPIO(t, initrd)
			for list, want := range map[string]string{"order": c.order, "disk-order": c.disk, "agent-order": "virtio_console.ko"} {
				if got := strings.Join(strings.Fields(files["lib/modules/"+list]), " "); got != want {
					t.Errorf("%s is %q, want %q", list, got, want)
				}
			}
			c.files["bin/busybox"] = elfFile(testBusybox)
			c.files["lib/modules/virtio_net.ko"] = elfFile(testModules["virtio_net"])
			c.files["lib/modules/unused.ko"] = ""
			for name, want := range c.files {
				if files[name] != want {
					t.Errorf("%s holds %q, want %q", name, files[name], want)
				}
			}
		})
	}
}

func TestMissingPartsAreNamed(t *testing.T) {
	const drivers = "/lib/modules/6.0/kernel/drivers"
	remove := func(name string) func(map[string]testPackage) {
		return func(p map[string]testPackage) {
			delete(p, name)
			for _, each := range p {
				delete(each.files, name)
			}
		}
	}
	for want, change := range map[string]func(map[string]testPackage){
		"the driver virtio_blk is neither":           remove(path.Join(drivers, "virtio_blk.ko")),
		"the driver crc32c, which ext4 needs, is":    remove(path.Join(drivers, "crc32c_generic.ko")),
		"hold no vmlinuz":                            remove("/boot/vmlinuz-6.0"),
		"apt offers no package with a kernel":        remove("linux-image-cloud-amd64"),
		"apt offers no package with tcc":             remove("tcc"),
		"the package iperf3 holds no program iperf3": remove("/usr/bin/iperf3"),
		"sshd needs /usr/lib/openssh/sshd-session":   func(p map[string]testPackage) { p["openssh-server"].files["/usr/sbin/sshd"] = elfFile(newSSHD) },
		"busybox is built without the command init":  func(p map[string]testPackage) { p["busybox-static"].files["/bin/busybox"] = elfFile("") },
		"decompress /usr" + drivers + "/evdev.ko.broken": func(p map[string]testPackage) {
			remove(drivers + "/evdev.ko")(p)
			p["linux-image-6.0"].files[drivers+"/evdev.ko.broken"] = "x"
		},
	} {
		packages := debian12(t)
		change(packages)
		useSystem(t, "any", packages)
		if _, err := buildGuest(t, t.TempDir()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
