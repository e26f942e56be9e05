// Package image makes the lab's VM: a real Linux kernel with real servers,
// put together from the packages of this machine's distribution (Debian, or one
// that has apt too), which are downloaded into a cache and read there.
// Nothing is installed on the machine, and no tool but apt-get, apt-cache and
// dpkg-deb is used.
//
// The image is a kernel and an initial file system of two parts. The base holds what comes from
// packages (drivers, busybox, sshd, redis, iperf3, a C compiler and their libraries) together with
// keys made once; it is kept in the cache. The program that brings the VM up is the running colod
// binary itself ("colod lab guest"), appended as a second archive at every build, so that the VM
// and the host always have the same version.
package image

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The VM's addresses on the lab's client network.
const (
	IPv4    = "192.0.2.10"
	IPv6    = "2001:db8::10"
	Prefix4 = 24
	Prefix6 = 64
)

// format changes whenever the base's content is put together differently, so
// that an image cached by another version of colod is not taken for ours.
const format = "7"

// Image is a VM that QEMU can start.
type Image struct {
	Kernel  string // path of the kernel
	Initrd  string // path of the initial file system
	Version string // the kernel's release, e.g. "6.1.0-56-cloud-amd64"
	ID      string // changes with the content
	SSHKey  string // path of the private key that root's account accepts
	Known   string // path of a known_hosts file with the VM's ssh host key
	CACert  string // path of the certificate that its HTTPS service shows
}

// Append returns the kernel's command line for a VM: a quiet console on the first serial port, no
// address randomisation and no clock watchdog (both make two copies less alike or wake them for
// nothing), no tests of the kernel's ciphers (a sixth of an emulated boot), its addresses, and a
// seed for its random numbers: an emulated machine has no other source at boot. Its root is a
// ramfs, because a tmpfs may fill only half of the memory that kernel and archive leave. Of 256 MiB
// that is 75 MB, about the size of Debian 13's files.
func (i *Image) Append(seed []byte) string {
	return strings.Join([]string{
		"console=ttyS0", "quiet", "loglevel=4", "nokaslr", "panic=-1", "tsc=reliable", "no_timer_check",
		"mitigations=off", "audit=0", "selinux=0", "apparmor=0", "nowatchdog", "ipv6.autoconf=0", "net.ifnames=0",
		"rootfstype=ramfs", "cryptomgr.notests", "initcall_blacklist=crypto_kdf108_init",
		fmt.Sprintf("colod.ip4=%s/%d", IPv4, Prefix4),
		fmt.Sprintf("colod.ip6=%s/%d", IPv6, Prefix6),
		"colod.seed=" + hex.EncodeToString(seed),
	}, " ")
}

// Builder makes images.
type Builder struct {
	Dir      string       // cache directory; CacheDir's by default
	Program  string       // the colod binary that runs in the VM; this process's own by default
	Progress func(string) // told of steps that take long; may be nil
	InUse    []string     // initial file systems of labs that are up: they stay
}

// lockCache fills in the defaults of Dir and Progress, and locks that directory.
func (b *Builder) lockCache() (unlock func(), err error) {
	if b.Progress == nil {
		b.Progress = func(string) {}
	}
	if b.Dir == "" {
		if b.Dir, err = CacheDir(); err != nil {
			return nil, err
		}
	}
	return lock(b.Dir)
}

// Build returns the image, from the cache where it is there.
func (b Builder) Build(ctx context.Context) (*Image, error) {
	b.Program = cmp.Or(b.Program, "/proc/self/exe")
	unlock, err := b.lockCache()
	if err != nil {
		return nil, err
	}
	defer unlock()

	dir := filepath.Join(b.Dir, "guest-"+format+"-"+distribution())
	version, err := os.ReadFile(filepath.Join(dir, "complete"))
	if errors.Is(err, os.ErrNotExist) {
		if err = b.base(ctx, dir); err == nil {
			version, err = os.ReadFile(filepath.Join(dir, "complete"))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("build the VM's image: %w", err)
	}
	program, err := staticProgram(b.Program)
	if err != nil {
		return nil, fmt.Errorf("build the VM's image: %w", err)
	}
	sum := sha256.Sum256(program)
	id := hex.EncodeToString(sum[:6])
	img := &Image{
		Kernel:  filepath.Join(dir, "vmlinuz"),
		Initrd:  filepath.Join(dir, "initrd-"+id+".img"),
		Version: strings.TrimSpace(string(version)),
		ID:      id,
		SSHKey:  filepath.Join(dir, "id_ecdsa"),
		Known:   filepath.Join(dir, "known_hosts"),
		CACert:  filepath.Join(dir, "guest.pem"),
	}
	if _, err := os.Stat(img.Initrd); err == nil {
		return img, nil
	}
	base, err := os.ReadFile(filepath.Join(dir, "base.cpio"))
	if err != nil {
		return nil, fmt.Errorf("build the VM's image: %w", err)
	}
	var out bytes.Buffer
	out.Write(base)
	c := newCPIO(&out)
	c.dirs["bin"] = true
	c.File("/bin/colod", 0o755, program)
	if err := c.Close(); err != nil {
		return nil, fmt.Errorf("build the VM's image: %w", err)
	}
	b.prune(dir)
	if err := writeFile(img.Initrd, out.Bytes(), 0o644); err != nil {
		return nil, fmt.Errorf("build the VM's image: %w", err)
	}
	return img, nil
}

// prune removes initial file systems of older programs but for the newest few
// and those that a lab may still need for a new secondary.
func (b Builder) prune(dir string) {
	const keep = 6
	names, _ := filepath.Glob(filepath.Join(dir, "initrd-*.img"))
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(b.InUse, name) })
	for len(names) > keep {
		oldest := 0
		for i := range names {
			if modTime(names[i]) < modTime(names[oldest]) {
				oldest = i
			}
		}
		os.Remove(names[oldest])
		names = append(names[:oldest], names[oldest+1:]...)
	}
}

func modTime(name string) int64 {
	st, err := os.Stat(name)
	if err != nil {
		return 0
	}
	return st.ModTime().UnixNano()
}

// staticProgram reads the VM's program and refuses one that would need the
// C library of the machine it was built on.
func staticProgram(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("read the VM's program: %w", err)
	}
	f, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("read the VM's program %s: %w", name, err)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return nil, fmt.Errorf("the VM's program %s is dynamically linked: build colod with CGO_ENABLED=0 (make build)", name)
		}
	}
	return strip(data, f), nil
}

// strip cuts off what a 64-bit program does not load. Symbols and debugging information are a
// third of a plain "go build", and would take the VM's memory twice while it starts.
func strip(data []byte, f *elf.File) []byte {
	const header = 64
	end := uint64(header)
	for _, p := range f.Progs {
		end = max(end, p.Off+p.Filesz)
	}
	data = data[:min(end, uint64(len(data)))]
	if len(data) >= header { // forget the table of sections: e_shoff, e_shnum and e_shstrndx
		clear(data[40:48])
		clear(data[60:64])
	}
	return data
}

// base makes everything that does not depend on colod's own binary.
func (b Builder) base(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	// The archives are read; only what came out of them is kept.
	packages := filepath.Join(dir, "packages")
	defer os.RemoveAll(packages)
	names, err := programPackages(ctx)
	if errors.Is(err, errNotOffered) {
		b.Progress("apt does not know the VM's packages yet: fetching its lists")
		// One broken source fails the update, although the others may have all packages.
		_, updateErr := run(ctx, "", "apt-get", "update", "-q")
		if names, err = programPackages(ctx); err != nil {
			err = errors.Join(err, updateErr)
		}
	}
	if err != nil {
		return err
	}
	kernel, err := findKernel(ctx, packages, driverLists, b.Progress)
	if err != nil {
		return err
	}
	b.Progress(fmt.Sprintf("downloading %d packages with the VM's programs", len(names)))
	tree, err := readPackages(ctx, packages, names, func(name string) bool { return !strings.HasPrefix(name, "/usr/share/") })
	if err != nil {
		return err
	}
	b.Progress("building the VM's image")
	files, err := collectPrograms(tree)
	if err != nil {
		return err
	}

	var out bytes.Buffer
	c := newCPIO(&out)
	for _, d := range []string{"/dev", "/proc", "/sys", "/run/sshd", "/var/empty", "/bin", "/sbin", "/usr/bin", "/usr/sbin", "/etc/ssh", "/data"} {
		c.Dir(d, 0o755)
	}
	c.Dir("/tmp", 0o1777)
	c.Dir("/root", 0o700)
	c.Dir("/root/.ssh", 0o700)
	c.Char("/dev/console", 0o600, 5, 1)
	c.Char("/dev/null", 0o666, 1, 3)

	kernel.addDrivers(c)
	for _, name := range sortedKeys(files) {
		c.File(name, 0o755, files[name])
	}
	for _, a := range applets {
		c.Symlink("/bin/"+a, "busybox")
	}
	c.Symlink("/init", "bin/busybox")
	c.Symlink("/sbin/hwclock", "../bin/busybox") // for the guest agent
	if err := b.configuration(c, dir, files[sshdPath]); err != nil {
		return err
	}
	if err := c.Close(); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, "vmlinuz"), kernel.vmlinuz, 0o644); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, "base.cpio"), out.Bytes(), 0o644); err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, "complete"), []byte(kernel.release+"\n"), 0o644)
}
