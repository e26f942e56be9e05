package guest

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file sets up the lab's VM from inside: mounts, drivers, disk and network. The lab passes its
// settings as colod.* arguments on the kernel's command line. The files "order", "disk-order" and
// "cdrom-order" list the drivers to load (image/kernel.go).

// boot does what an init system does for a machine with one or more network cards. All of it is
// repeatable: init starts the program again should it ever end.
func boot() error {
	for _, m := range []struct{ what, at, kind, opts string }{
		{"proc", "/proc", "proc", ""},
		{"sysfs", "/sys", "sysfs", ""},
		{"devtmpfs", "/dev", "devtmpfs", ""},
		{"devpts", "/dev/pts", "devpts", "ptmxmode=0666,gid=5,mode=0620"},
		{"tmpfs", "/run", "tmpfs", "mode=0755"},
		{"tmpfs", filesDir, "tmpfs", "mode=0755,size=90%"},
	} {
		os.MkdirAll(m.at, 0o755)
		if err := unix.Mount(m.what, m.at, m.kind, 0, m.opts); err != nil && !errors.Is(err, unix.EBUSY) {
			return fmt.Errorf("mount %s: %w", m.at, err)
		}
	}
	os.MkdirAll("/run/sshd", 0o755)
	os.Symlink("/proc/self/fd", "/dev/fd")
	args := cmdline()
	if err := seed(args["colod.seed"]); err != nil {
		return err
	}
	if err := unix.Sethostname([]byte("guest")); err != nil {
		return fmt.Errorf("set hostname: %w", err)
	}
	if err := loadModules("order"); err != nil {
		return err
	}
	if name := args["colod.disk"]; name != "" {
		if err := mountDisk(name); err != nil {
			return err
		}
	}
	if args["colod.blocks"] != "" { // disks without a file system
		if err := loadModules("disk-order"); err != nil {
			return err
		}
	}
	if args["colod.cdrom"] != "" {
		if err := loadModules("cdrom-order"); err != nil {
			return err
		}
	}
	return network(args)
}

// mountDisk makes the first disk's file system the servers' data directory.
func mountDisk(name string) error {
	if err := loadModules("disk-order"); err != nil {
		return err
	}
	dev := "/dev/" + name
	for range 200 { // the driver's probe may still be running
		if _, err := os.Stat(dev); err == nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	// Without noinit_itable the kernel would write to a new file system for minutes, unasked.
	if err := unix.Mount(dev, dataDir, "ext4", unix.MS_NOATIME, "errors=remount-ro,noinit_itable"); err != nil && !errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("mount %s at %s: %w", dev, dataDir, err)
	}
	return nil
}

func cmdline() map[string]string {
	data, _ := os.ReadFile("/proc/cmdline")
	args := map[string]string{}
	for f := range strings.FieldsSeq(string(data)) {
		k, v, _ := strings.Cut(f, "=")
		args[k] = v
	}
	return args
}

// seed gives the kernel's random number generator the bytes from the command
// line, so that nothing has to wait for entropy (RNDADDENTROPY, random(4)).
func seed(text string) error {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) == 0 {
		return nil // none given: the kernel collects its own
	}
	f, err := os.OpenFile("/dev/urandom", os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("seed random numbers: %w", err)
	}
	defer f.Close()
	pool := binary.NativeEndian.AppendUint32(nil, uint32(8*len(b)))
	pool = binary.NativeEndian.AppendUint32(pool, uint32(len(b)))
	pool = append(pool, b...)
	const rndAddEntropy = 0x40085203
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), rndAddEntropy, uintptr(unsafe.Pointer(&pool[0]))); errno != 0 {
		return fmt.Errorf("seed random numbers: %w", errno)
	}
	return nil
}

func loadModules(list string) error {
	order, err := os.ReadFile(filepath.Join("/lib/modules", list))
	if err != nil {
		return fmt.Errorf("load drivers: %w", err)
	}
	for name := range strings.FieldsSeq(string(order)) {
		f, err := os.Open(filepath.Join("/lib/modules", name))
		if err != nil {
			return fmt.Errorf("load driver %s: %w", name, err)
		}
		err = unix.FinitModule(int(f.Fd()), "", 0)
		f.Close()
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("load driver %s: %w", name, err)
		}
	}
	return nil
}

var sysctls = []struct{ key, value string }{
	{"vm/overcommit_memory", "1"},
	{"kernel/printk", "4 4 1 7"},
}

// quietSysctls, which colod.network=usual leaves out, keep the machine from sending unasked: no
// router solicitation, no duplicate address detection, and neighbours that are not probed again
// every half minute at a moment that each copy draws by itself.
var quietSysctls = []struct{ key, value string }{
	{"net/ipv4/neigh/default/base_reachable_time_ms", "86400000"},
	{"net/ipv6/neigh/default/base_reachable_time_ms", "86400000"},
}

// cardSysctls are like quietSysctls, but are set for each network card.
var cardSysctls = []struct{ key, value string }{
	{"net/ipv4/neigh/%s/base_reachable_time_ms", "86400000"},
	{"net/ipv6/neigh/%s/base_reachable_time_ms", "86400000"},
	{"net/ipv6/conf/%s/accept_ra", "0"},
	{"net/ipv6/conf/%s/autoconf", "0"},
	{"net/ipv6/conf/%s/router_solicitations", "0"},
	{"net/ipv6/conf/%s/dad_transmits", "0"},
	{"net/ipv6/conf/%s/accept_dad", "0"},
}

func network(args map[string]string) error {
	for _, s := range sysctls {
		setSysctl(s.key, s.value)
	}
	for _, s := range quietSysctls {
		if isQuiet(args) {
			setSysctl(s.key, s.value)
		}
	}
	if lo, err := netlink.LinkByName("lo"); err == nil {
		netlink.LinkSetUp(lo)
	}
	err := card(args, "eth0", "colod.ip4", "colod.ip6")
	for i := 1; err == nil && args[fmt.Sprintf("colod.eth%d", i)] != ""; i++ {
		err = card(args, fmt.Sprintf("eth%d", i), fmt.Sprintf("colod.eth%d", i))
	}
	return err
}

func isQuiet(args map[string]string) bool { return args["colod.network"] != "usual" }

func setSysctl(key, value string) {
	if err := os.WriteFile("/proc/sys/"+key, []byte(value), 0o644); err != nil {
		fmt.Printf("colod-guest: set %s: %v\n", key, err)
	}
}

// card brings a network card up with the addresses of some arguments.
func card(args map[string]string, name string, keys ...string) error {
	// The driver's probe may still be running when finit_module returns.
	var link netlink.Link
	var err error
	for range 200 {
		if link, err = netlink.LinkByName(name); err == nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err != nil {
		fmt.Printf("colod-guest: there is no network card %s\n", name)
		return nil
	}
	for _, s := range cardSysctls {
		if isQuiet(args) {
			setSysctl(fmt.Sprintf(s.key, name), s.value)
		}
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("bring %s up: %w", name, err)
	}
	for _, key := range keys {
		text := args[key]
		if text == "" {
			continue
		}
		ip, ipnet, err := net.ParseCIDR(text)
		if err != nil {
			return fmt.Errorf("set address %s=%s: %w", key, text, err)
		}
		addr := &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: ipnet.Mask}}
		if ip.To4() == nil {
			addr.Flags = unix.IFA_F_NODAD
		}
		if err := netlink.AddrReplace(link, addr); err != nil {
			return fmt.Errorf("set address %s: %w", text, err)
		}
	}
	return nil
}
