// Package doctor looks at a host and says what keeps colod from working on
// it, before anything is started. It also says what a running site lacks (ready.go).
// It changes nothing: its test VMs live in a temporary directory.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/preflight"
	"colod/internal/certs"
	"colod/internal/fallback"
	"colod/internal/hardware"
	"colod/internal/sys/kvmprobe"
	"colod/internal/sys/netconn"
	"colod/internal/sys/sandbox"
	"colod/netfilter"
	"colod/qmp"
)

// Level says how bad a finding is.
type Level string

// The levels.
const (
	OK   Level = "ok"
	Note Level = "note" // works, but something better is possible
	Bad  Level = "bad"  // colod will not work
)

// Finding is the result of one check.
type Finding struct {
	Check string `json:"check"`
	Level Level  `json:"level"`
	What  string `json:"what"`
	Cure  string `json:"cure,omitempty"`
}

// Healthy reports whether no finding is bad.
func Healthy(fs []Finding) bool {
	return !slices.ContainsFunc(fs, func(f Finding) bool { return f.Level == Bad })
}

// Options say what to look for.
type Options struct {
	Config *config.Config // nil: the host alone is looked at
	QEMU   string         // without Config: the binary to look for
	KVM    bool           // also run small VMs with KVM, which takes a second, or up to 16 s if they hang
	Socket string         // the daemon's socket; empty means that of Config, or the default
	Speed  bool           // with Config: also time the witness and state_dir
}

// Run makes all checks, one after the other.
func Run(ctx context.Context, opt Options) []Finding {
	var fs []Finding
	add := func(check string, level Level, cure, format string, a ...any) {
		fs = append(fs, Finding{Check: check, Level: level, What: fmt.Sprintf(format, a...), Cure: cure})
	}
	permissions(add)
	device(add, "/dev/net/tun", "load the module tun (modprobe tun), or give the container the device")
	network(add)
	clock(add)
	socket, binaries := defaultSocket, []string{opt.QEMU}
	kernel := ""
	if c := opt.Config; c != nil {
		socket, binaries = c.API.Socket, nil
		for i := range c.Pairs {
			p := &c.Pairs[i]
			if !slices.Contains(binaries, p.VM.QEMU) {
				binaries = append(binaries, p.VM.QEMU)
			}
			kernel = cmp.Or(kernel, p.VM.Kernel)
		}
		if len(binaries) == 0 { // a spare host, or a host that colod setup has just set up
			binaries = []string{c.OwnQEMU()}
		}
	}
	for _, b := range binaries {
		qemu(ctx, add, b, needsDisk(opt.Config, b))
	}
	qemuImg(add, opt.Config)
	cells(add)
	if opt.KVM {
		reportKVM(add, qmp.CheckKVM(ctx, binaries[0], kernel), "a small VM runs with it")
	} else {
		reportKVM(add, kvmprobe.Check(), "it runs a few instructions; colod doctor also runs a small VM with it")
	}
	if opt.Config != nil {
		configured(add, opt.Config)
		machines(ctx, add, opt.Config)
		checkWitness(ctx, add, opt.Config)
		if opt.Speed {
			timeWitness(ctx, add, opt.Config)
			timeStateDir(ctx, add, opt.Config.StateDir)
		}
		for _, p := range preflight.CheckSite(nil, opt.Config) {
			add("backups", Note, p.Cure, "%s: %s", p.Key, p.What)
		}
	} else {
		firewall(add, "")
		free, err := qmp.FreeMemory()
		if err != nil {
			add("memory", Note, "", "free memory is unknown: %v", err)
		} else {
			add("memory", OK, "", "%d MiB free; a host needs twice a VM's memory plus 256 MiB", free>>20)
		}
	}
	daemon(ctx, add, cmp.Or(opt.Socket, socket))
	return fs
}

// adder records one finding: the name of its check, its level, how to fix it, and what was found.
type adder func(check string, level Level, cure, format string, a ...any)

// capabilities lists the capabilities(7) that colod needs, each with its purpose. They are those of
// deploy/systemd/colod.service, and of docs/install.md.
var capabilities = []struct {
	bit  int
	name string
	why  string
}{
	{unix.CAP_NET_ADMIN, "CAP_NET_ADMIN", "tap, veth and tc filters"},
	{unix.CAP_NET_RAW, "CAP_NET_RAW", "packet sockets"},
}

func permissions(add adder) {
	var hdr unix.CapUserHeader
	hdr.Version = unix.LINUX_CAPABILITY_VERSION_3
	var data [2]unix.CapUserData
	if err := unix.Capget(&hdr, &data[0]); err != nil {
		add("permissions", Bad, "run as root", "capabilities cannot be read: %v", err)
		return
	}
	missing := false
	for _, c := range capabilities {
		if data[c.bit/32].Effective&(1<<(c.bit%32)) == 0 {
			missing = true
			add("permissions", Bad, "run as root, or give the service "+c.name, "%s is missing; it is needed for %s", c.name, c.why)
		}
	}
	if !missing {
		add("permissions", OK, "", "colod has all rights that it needs")
	}
	if scope := sandbox.YamaScope(); scope > 1 { // with 1, each QEMU that colod starts allows it
		k := fallback.SecondaryMemory
		add("permissions", Note, k.Fix, "kernel.yama.ptrace_scope is %d, so unless the service has the right of ptrace, %s", scope, k.Effect)
	}
}

func device(add adder, path, cure string) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		add(path, Bad, cure, "%v", err)
		return
	}
	f.Close()
	add(path, OK, "", "can be opened")
}

// reportKVM says what a test of KVM has found. passed describes a test without an error.
func reportKVM(add adder, err error, passed string) {
	if err != nil {
		add("kvm", Note, kvmprobe.Cure, "KVM does not run VMs here: they are emulated, many times slower, and not protected: %v", err)
		return
	}
	add("kvm", OK, "", "%s", passed)
	hostKernel(add)
}

func network(add adder) {
	r, err := netfilter.Probe()
	if errors.Is(err, unix.EPERM) { // a network namespace needs CAP_SYS_ADMIN, which colod itself does not
		add("network", Note, "run colod doctor as root once", "the kernel's features were not tested: %v", err)
		return
	}
	if err != nil {
		add("network", Bad, "run as root", "the kernel's features cannot be tested: %v", err)
		return
	}
	for _, f := range r.Missing() {
		add("network", Bad, f.Cure, "the kernel has no %s: %v", f.Name, f.Err)
	}
	if len(r.Missing()) > 0 {
		return
	}
	add("network", OK, "", "the kernel has all features that colod needs")
}

// clock checks that the host's clock is synchronised. Timestamps decide whether a frame is before
// or after a checkpoint, so the clock must not jump.
func clock(add adder) {
	var tx unix.Timex
	state, err := unix.Adjtimex(&tx)
	const unsynchronised = 0x0040 // STA_UNSYNC, adjtimex(2)
	switch {
	case err != nil:
		add("clock", Note, "", "its state is unknown: %v", err)
	case state == 5 || tx.Status&unsynchronised != 0: // TIME_ERROR
		add("clock", Note, "run chrony or another time service that corrects the clock gradually; each jump of the clock costs a checkpoint", "the clock is not synchronised")
	default:
		add("clock", OK, "", "synchronised, estimated error %s", time.Duration(tx.Esterror)*time.Microsecond)
	}
}

// cells reports how well the kernel can isolate a VM's QEMU from everything else on this host.
func cells(add adder) {
	const kernel = "use a kernel of Debian 12 or newer; Landlock must be in the list of /sys/kernel/security/lsm (kernel parameter lsm=)"
	switch {
	case sandbox.LandlockVersion() == 0:
		add("confinement", Note, kernel, "the kernel offers no Landlock: an attacker who breaks out of a VM can open the files of colod and of the other VMs")
	case !sandbox.MayFilter():
		add("confinement", Note, "use a kernel with seccomp filters", "system calls cannot be filtered: an attacker who breaks out of a VM can end other VMs")
	default:
		add("confinement", OK, "", "each VM's QEMU can be isolated from colod and from the other VMs")
	}
}

// qemuImg looks for the program that makes, copies and repairs disks, which is in a package of its
// own.
func qemuImg(add adder, c *config.Config) {
	if _, err := exec.LookPath("qemu-img"); err == nil {
		return
	}
	level := Note
	if c != nil && slices.ContainsFunc(c.Pairs, func(p config.Pair) bool { return len(p.Disks) > 0 }) {
		level = Bad
	}
	add("qemu-img", level, "install it (Debian: apt install --no-remove qemu-utils)", "qemu-img is missing; VMs with disks need it")
}

// configured checks what a configuration asks of the host.
func configured(add adder, c *config.Config) {
	for _, w := range c.Warnings {
		add("configuration", Bad, w.Cure, "%s:%d: %s: %s", w.File, w.Line, w.Key, w.What)
	}
	if what, cure := Authority(c); what != "" {
		add("configuration", Note, cure, "arbiter.etcd.ca: %s", what)
	}
	listen(add, c)
	checkBond(add, c)
	certificate(add, c)
	sharedAuthorities(add, c)
	freeSpace(add, c)
	for _, dir := range []string{c.StateDir, c.RunDir} {
		if err := writable(dir); err != nil {
			add("directory", Bad, "make it writable for colod", "%v", err)
		} else {
			add("directory", OK, "", "%s is writable", dir)
		}
	}
	for i := range c.Pairs {
		p := &c.Pairs[i]
		for _, name := range p.Bridges() {
			if err := netfilter.CheckBridge(name); err != nil {
				cure := ""
				if e := new(netfilter.Error); errors.As(err, &e) {
					cure, err = e.Cure, e.Err
				}
				add("bridge", Bad, cure, "VM %s: bridge %s: %v", p.Name, name, err)
			} else {
				add("bridge", OK, "", "VM %s: %s", p.Name, name)
				if name != hardware.TestBridge { // no client reaches it, and it may not exist yet
					bridge(add, p.Name, name)
				}
			}
		}
		for _, n := range p.Cards() {
			if key, what, cure := preflight.CheckCard(n); key == "vlan" {
				add("bridge", Bad, cure, "VM %s: network.vlan: %s", p.Name, what)
			}
		}
		for _, f := range []string{p.VM.Kernel, p.VM.Initrd} {
			if f == "" {
				continue
			}
			if h, err := os.Open(f); err != nil {
				add("boot file", Bad, "correct vm.kernel or vm.initrd", "VM %s: %v", p.Name, err)
			} else {
				h.Close()
			}
		}
		cdroms(add, p)
		firmware(add, p, c.StateDir)
		memory := size(add, p, c)
		need := qmp.NeededMemory(memory)
		if err := qmp.CheckMemory(memory); err != nil {
			add("memory", Bad, "give the host more memory, or the VM less", "VM %s: %v", p.Name, err)
		} else {
			add("memory", OK, "", "VM %s: it may need %d MiB, which are free", p.Name, need>>20)
		}
		if _, err := exec.LookPath(p.VM.QEMU); err != nil && filepath.IsAbs(p.VM.QEMU) {
			add("qemu", Bad, "correct vm.qemu", "VM %s: %v", p.Name, err)
		}
	}
}

// size compares the VM's memory and processors with the configuration, and returns the memory
// (bytes) that the VM may need here.
func size(add adder, p *config.Pair, c *config.Config) int64 {
	own := machine.SizeOf(p)
	last, err := machine.ReadLast(c.StateDir, p.Name)
	if err != nil { // none, or colod has logged it
		return own.Memory
	}
	next := last.Next(own)
	for _, text := range last.Compare(own).Differences(c.Node) {
		add("guest", Note, "", "VM %s: %s", p.Name, text)
	}
	return max(next.Memory, last.Size.Memory)
}

// firmware looks for what boots a VM by UEFI.
func firmware(add adder, p *config.Pair, stateDir string) {
	f, err := machine.FindFirmware(p, stateDir)
	if e := new(qmp.HostFileError); errors.As(err, &e) {
		add("firmware", Bad, e.Cure, "VM %s: %s", p.Name, e.What)
	} else if f != nil {
		add("firmware", OK, "", "VM %s: %s", p.Name, f.Code)
	}
}

// cdroms looks at the CD images of a VM.
func cdroms(add adder, p *config.Pair) {
	for _, path := range p.CDROMs {
		size, err := qmp.CDROMSize(path)
		if e := new(qmp.HostFileError); errors.As(err, &e) {
			add("cdrom", Bad, e.Cure, "VM %s: %s", p.Name, e.What)
			continue
		}
		add("cdrom", OK, "", "VM %s: %s has %d bytes; it must have the same size on every host", p.Name, path, size)
	}
}

// bridge looks at what keeps a VM's frames from its clients on a bridge of the host.
func bridge(add adder, vm, name string) {
	firewall(add, name)
	if err := netfilter.Carrier(name); err != nil {
		add("bridge", Bad, "check the cable, the switch's port, and that the network card is up (`ip link set NAME up`)", "VM %s: clients cannot reach the VM: %v", vm, err)
	}
	delay, err := netfilter.PortDelay(name)
	switch {
	case err != nil:
		add("bridge", Note, "", "VM %s: colod cannot find out whether %s runs STP: %v", vm, name, err)
	case delay > 0:
		add("bridge", Note, fmt.Sprintf("if no loop is possible there, switch STP off: `ip link set %s type bridge stp_state 0`, and in netplan `parameters: {stp: false}` or in NetworkManager `bridge.stp no`", name),
			"VM %s: %s runs STP, so a VM has no network in the first %v after the host's start", vm, name, delay)
	}
}

// firewall looks at the host's rules for what a bridge carries; "" stands for any.
func firewall(add adder, bridge string) {
	found, err := netfilter.Firewall(bridge)
	if err != nil {
		add("firewall", Note, "run as root", "colod cannot find out whether the firewall lets the VMs' packets pass: %v", err)
		return
	}
	for _, f := range found {
		level := Note
		if f.Certain && bridge != "" {
			level = Bad
		}
		add("firewall", level, f.Cure, "%v", f)
	}
	if len(found) == 0 {
		add("firewall", OK, "", "it lets the VMs' packets pass")
	}
}

// listen looks at what the name in listen means here: Debian gives a host's own name the address
// 127.0.1.1.
func listen(add adder, c *config.Config) {
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil || host == "" {
		return // the configuration was checked
	}
	if ip := net.ParseIP(host); ip != nil {
		if !netconn.IsHere(ip) {
			add("listen", Bad, "write an IP address of this host, or configure the network", "this host does not have the address %s", ip)
		}
		return
	}
	found, err := net.LookupIP(host)
	if err != nil {
		add("listen", Bad, "write an IP address of this host", "%s: %v", c.Listen, err)
		return
	}
	if c.SeveralHosts() && !slices.ContainsFunc(found, func(ip net.IP) bool { return !ip.IsLoopback() }) {
		add("listen", Bad, "write an IP address of this host", "%s is %s here (see /etc/hosts), which other hosts cannot reach", c.Listen, found[0])
	}
}

// writable looks at the directory, or at the nearest one above it that exists.
func writable(dir string) error {
	for d := dir; ; d = filepath.Dir(d) {
		st, err := os.Stat(d)
		if os.IsNotExist(err) && d != "/" {
			continue
		}
		switch {
		case err != nil:
			return err
		case !st.IsDir():
			return fmt.Errorf("%s is not a directory", d)
		}
		if err := unix.Access(d, unix.W_OK|unix.X_OK); err != nil {
			return fmt.Errorf("%s: %w", d, err)
		}
		return nil
	}
}

func certificate(add adder, c *config.Config) {
	const what = "certificate"
	id, err := certs.Load(c.TLS.CA, c.TLS.Cert, c.TLS.Key, c.Node)
	if err != nil {
		add(what, Bad, "make the files with colod cert ca and colod cert host", "%v", err)
		return
	}
	end := id.Expires().Format(time.DateOnly)
	left := time.Until(id.Expires())
	switch why := certs.NotYet(id.Now().Cert.Leaf); {
	case why != "":
		add(what, Bad, "set the clock, or run colod cert renew if the clock is right", "it %s", why)
	case left < 0:
		add(what, Bad, "run colod cert renew", "it expired on %s", end)
	case left < 30*24*time.Hour:
		add(what, Note, "run colod cert renew", "it expires on %s", end)
	default:
		add(what, OK, "", "valid until %s", end)
	}
}
