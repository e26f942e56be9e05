package config

import (
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"colod/internal/certs"
	"colod/internal/hardware"
	"colod/internal/util/lazyre"
	"colod/internal/util/termsafe"
	"colod/qmp"
)

// This file checks a decoded configuration. Most methods of checker are named for the keys that
// they check. A finding has the key's path, what is wrong, and a cure, which says what to write
// instead. A case "!ck.has(key)" skips a key that is missing or has a problem already.

// Bounds of what one colod serves.
const (
	maxHosts = 16 // hosts of a VM
	maxPaths = 7  // paths of a host, besides its address
)

var (
	vmName = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,47}$`)
	ifName = lazyre.New(`^[A-Za-z0-9_.-]+$`)
)

// maxVMDir is the greatest length of a VM's directory, run_dir/vm/NAME, with which the paths of its
// sockets still fit in the 107 bytes of sockaddr_un (unix(7)). Package qmp has the same limit.
const maxVMDir = 90

// checker adds problems at the place of a key.
type checker struct {
	d *decoder
}

// bad adds a problem, with which the file cannot be used.
func (c checker) bad(key, what, cure string) {
	c.d.add(c.place(key), key, what, cure)
}

// warn adds a finding that Check refuses and a daemon only reports (see Config.Warnings). Every
// rule that existing files may break must use warn, and not bad.
func (c checker) warn(key, what, cure string) {
	c.d.warnings = append(c.d.warnings, c.d.problem(c.place(key), key, what, cure))
}

// place returns the position of a key, or of its nearest parent if the file lacks the key.
func (c checker) place(key string) place {
	p, ok := c.d.pos[key]
	for k := key; !ok && k != ""; {
		i := strings.LastIndexAny(k, ".[")
		if i < 0 {
			k = ""
		} else {
			k = k[:i]
		}
		p, ok = c.d.pos[k]
	}
	return p
}

// has reports whether the file has the key, and the key has no problem yet.
func (c checker) has(key string) bool {
	if _, ok := c.d.pos[key]; !ok {
		return false
	}
	return !slices.ContainsFunc(c.d.problems, func(p Problem) bool { return p.Key == key })
}

// validate checks what the types alone cannot: ranges, names, references
// between keys. Keys that already have a problem are left alone.
func validate(c *Config, d *decoder) {
	ck := checker{d}
	ck.host("node", c.Node)
	ck.address("listen", c.Listen)
	for _, p := range []struct{ key, path string }{{"state_dir", c.StateDir}, {"run_dir", c.RunDir}} {
		if !filepath.IsAbs(p.path) {
			ck.bad(p.key, fmt.Sprintf("%q is not an absolute path", p.path), "write the path from / on")
		}
	}
	for i := range c.Pairs {
		if over := len(c.RunDir) + len("/vm/") + len(c.Pairs[i].Name) - maxVMDir; over > 0 {
			ck.bad("run_dir", fmt.Sprintf("the path has %d characters, too long for the unix sockets of VM %q in it", len(c.RunDir), c.Pairs[i].Name), fmt.Sprintf("use one of at most %d", len(c.RunDir)-over))
			break
		}
	}
	ck.api(&c.API)
	for _, f := range []struct{ key, path string }{{"tls.ca", c.TLS.CA}, {"tls.cert", c.TLS.Cert}, {"tls.key", c.TLS.Key}} {
		if ck.has(f.key) && f.path == "" {
			ck.bad(f.key, "the path is empty", "colod cert makes the files")
		}
	}
	ck.heartbeat(c.Heartbeat)
	ck.reports(c.Reports)
	ck.notify(&c.Notify)
	ck.backup(c.Backup)
	ck.witness(c.Arbiter)
	if len(c.Domain) > 64 || strings.ContainsAny(c.Domain, "\n\t\x00") {
		ck.bad("domain", fmt.Sprintf("%q is not the name of a failure domain", c.Domain), "use a word such as rack1, at most 64 characters")
	}
	ck.spare(c)
	ck.accept(c.Accept)
	ck.fencing(&c.Fencing, "fencing")
	ck.vms(c)
	ck.together(c)
}

// ValidNodeName reports whether a host can have this name.
func ValidNodeName(name string) bool { return certs.ValidName(name) }

func (ck checker) host(key, name string) {
	switch {
	case !ck.has(key):
	case !ValidNodeName(name):
		ck.bad(key, fmt.Sprintf("%q is not a host name", name), "use a DNS name such as a or host1.example.org: it stands in the host's certificate")
	case net.ParseIP(name) != nil: // only a warning: another authority may certify addresses
		ck.warn(key, fmt.Sprintf("%q is an address, and colod cert host makes certificates for names only", name), "use a name such as a or host1.example.org")
	}
}

func (ck checker) address(key, addr string) {
	if !ck.has(key) {
		return
	}
	host, port, err := net.SplitHostPort(addr)
	n, perr := strconv.Atoi(port)
	if err != nil || perr != nil || n < 1 || n > 65535 {
		ck.bad(key, fmt.Sprintf("%q is not an address with a port", addr), "write for example 198.51.100.1:7420 or [2001:db8::1]:7420")
		return
	}
	if strings.ContainsAny(host, " /") {
		ck.bad(key, fmt.Sprintf("%q is not a host", host), "write an IP address or a host name")
	}
}

func (ck checker) heartbeat(h Heartbeat) {
	if h.Interval.D() < time.Millisecond || h.Interval.D() > 10*time.Second {
		ck.bad("heartbeat.interval", fmt.Sprintf("%s is out of range", h.Interval), "use 1ms to 10s")
		return
	}
	if h.Timeout < 3*h.Interval {
		ck.bad("heartbeat.timeout", fmt.Sprintf("%s is less than three heartbeats of %s", h.Timeout, h.Interval), fmt.Sprintf("use at least %s, or a shorter interval", 3*h.Interval))
	}
	if h.Timeout.D() > time.Minute {
		ck.bad("heartbeat.timeout", fmt.Sprintf("%s is out of range", h.Timeout), "use at most 1m")
	}
}

func (ck checker) witness(a Arbiter) {
	if !ck.has("arbiter") {
		return
	}
	switch {
	case a.File == nil && a.Etcd == nil:
		ck.bad("arbiter", "no kind of witness is given", "add file: {path: /var/lib/colod/arbiter} or etcd: {endpoints: [\"https://198.51.100.11:2379\"]}")
		return
	case a.File != nil && a.Etcd != nil:
		ck.bad("arbiter", "two witnesses are given, file and etcd", "keep one of them, the same on all hosts")
	}
	if a.File != nil && ck.has("arbiter.file.path") && !filepath.IsAbs(a.File.Path) {
		ck.bad("arbiter.file.path", fmt.Sprintf("%q is not an absolute path", a.File.Path), "write the path from / on")
	}
	if a.Etcd != nil {
		ck.etcd(a.Etcd)
	}
}

var prefixForm = lazyre.New(`^(/[A-Za-z0-9._-]+)+/?$`)

// maxEndpoints is as in package witness/etcd.
const maxEndpoints = 16

func (ck checker) etcd(e *EtcdArbiter) {
	const key = "arbiter.etcd"
	if ck.has(key+".endpoints") && (len(e.Endpoints) == 0 || len(e.Endpoints) > maxEndpoints) {
		ck.bad(key+".endpoints", fmt.Sprintf("%d endpoints are listed", len(e.Endpoints)), fmt.Sprintf("list 1 to %d client URLs of the members, such as https://198.51.100.11:2379", maxEndpoints))
	}
	for i, text := range e.Endpoints {
		k := fmt.Sprintf("%s.endpoints[%d]", key, i)
		if !ck.has(k) {
			continue
		}
		u, err := url.Parse(text)
		switch {
		case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.Port() == "" ||
			(u.Path != "" && u.Path != "/") || u.RawQuery != "" || u.User != nil:
			ck.bad(k, fmt.Sprintf("%q is not an endpoint", text), "write https://host:port and nothing else")
		case u.Scheme == "http":
			ck.bad(k, fmt.Sprintf("%q is without TLS: anyone on the network could decide which host is the primary", text), "write https, and give the members certificates (etcd --cert-file, --key-file, --trusted-ca-file, --client-cert-auth)")
		case slices.Contains(e.Endpoints[:i], text):
			ck.bad(k, fmt.Sprintf("%q is listed twice", text), "list each member once")
		}
	}
	if (e.Cert == "") != (e.Key == "") {
		ck.bad(key, "cert and key go together, and only one of them is given", "give both, or neither to use those of tls")
	}
	if ck.has(key+".prefix") && !prefixForm().MatchString(e.Prefix) {
		ck.bad(key+".prefix", fmt.Sprintf("%q is not a prefix of keys", e.Prefix), "write for example /colod/")
	}
	if e.Timeout.D() < 100*time.Millisecond || e.Timeout.D() > time.Minute {
		ck.bad(key+".timeout", fmt.Sprintf("%s is out of range", e.Timeout), "use 100ms to 1m")
	}
}

func (ck checker) spare(c *Config) {
	if c.Spare.Bridge == "" {
		if len(c.Pairs) == 0 && ck.has("pairs") {
			ck.bad("pairs", "the list is empty", "describe at least one VM, or make this host a spare (spare: {bridge: br0})")
		}
		return
	}
	ck.ifname("spare.bridge", c.Spare.Bridge, "", 15)
	// The tap's name is followed by a number of two digits, the uplink's by "up" and its port's by
	// "br".
	ck.ifname("spare.tap", c.Spare.Tap, "", 6)
	ck.env(c.Spare.Env, "spare.env")
	if c.Arbiter.Etcd == nil && c.Arbiter.File != nil {
		ck.bad("spare", "a spare host needs etcd as its witness, which holds the VMs' descriptions", "use arbiter: {etcd: ...}, or remove the key and list this host in the VMs' entries")
	}
}

func (ck checker) fencing(f *Fencing, key string) {
	for i, a := range f.Command {
		if i == 0 && a == "" {
			ck.bad(fmt.Sprintf("%s.command[0]", key), "the program's name is empty", "write its path")
		}
		for _, m := range placeholder().FindAllString(a, -1) {
			if m != "{node}" && m != "{pair}" {
				ck.bad(fmt.Sprintf("%s.command[%d]", key, i), fmt.Sprintf("%q is not known", m), "use {node} or {pair}")
			}
		}
	}
	if f.Timeout.D() < 100*time.Millisecond || f.Timeout.D() > 10*time.Minute {
		ck.bad(key+".timeout", fmt.Sprintf("%s is out of range", f.Timeout), "use 100ms to 10m")
	}
	if f.Required && !f.Used() {
		ck.bad(key+".required", "it is required, but there is no command", "add the command, or remove the key")
	}
}

var placeholder = lazyre.New(`\{[a-z]*\}`)

// vms checks each VM. Its maps collect what two VMs must not share: names, network devices, MAC
// addresses and images.
func (ck checker) vms(c *Config) {
	names := map[string]int{}
	devices := map[string]string{}
	macs := map[string]string{}
	images := map[string]imageOwner{}
	for i := range c.Pairs {
		p := &c.Pairs[i]
		key := fmt.Sprintf("pairs[%d]", i)
		if ck.has(key + ".name") {
			if !vmName().MatchString(p.Name) {
				ck.bad(key+".name", fmt.Sprintf("%q is not a VM name", p.Name), "use letters, digits, dot, dash and underscore, at most 48 of them")
			}
			if first, dup := names[p.Name]; dup {
				ck.bad(key+".name", fmt.Sprintf("%q is also the name of pairs[%d]", p.Name, first), "give each VM its own name")
			}
			names[p.Name] = i
		}
		ck.vmHosts(c, p, key)
		ck.cards(p, key, devices, macs)
		ck.vm(p, key)
		ck.disks(p, key+".disks", images)
		ck.cdroms(p, key+".cdroms", images)
		ck.firmware(p, key+".vm", images)
		ck.tolerances(p.Tolerances, key+".tolerances")
		ck.timing(p, key)
		ck.fencing(&p.Fencing, key+".fencing")
	}
	ck.sameHosts(c)
}

// sameHosts checks that a host has the same addresses wherever it is listed.
func (ck checker) sameHosts(c *Config) {
	type first struct {
		key  string
		host PairNode
	}
	seen := map[string]first{}
	for i := range c.Pairs {
		for j, n := range c.Pairs[i].Nodes {
			key := fmt.Sprintf("pairs[%d].nodes[%d]", i, j)
			f, again := seen[n.Name]
			switch {
			case n.Name == "":
			case !again:
				seen[n.Name] = first{key, n}
			case f.host.Address != n.Address:
				ck.bad(key+".address", fmt.Sprintf("%q is not what %s.address says of host %q: %q", n.Address, f.key, n.Name, f.host.Address), "write the same address in both places")
			case !slices.Equal(f.host.Paths, n.Paths):
				ck.bad(key+".paths", fmt.Sprintf("host %q has %s here, and %s in %s.paths", n.Name, termsafe.List(n.Paths), termsafe.List(f.host.Paths), f.key), "write the same list in both places")
			}
		}
	}
}

func (ck checker) vmHosts(c *Config, p *Pair, key string) {
	nk := key + ".nodes"
	if !ck.has(nk) {
		return
	}
	// A description from a backup or another host may list only one host, after colod host remove.
	isLastHost := len(p.Nodes) == 1 && c.Node == ""
	if len(p.Nodes) < 2 && !isLastHost || len(p.Nodes) > maxHosts {
		ck.bad(nk, fmt.Sprintf("%d hosts are listed", len(p.Nodes)), fmt.Sprintf("list the hosts of the VM, 2 to %d", maxHosts))
	}
	seen := map[string]bool{}
	for j, n := range p.Nodes {
		k := fmt.Sprintf("%s[%d]", nk, j)
		ck.host(k+".name", n.Name)
		ck.address(k+".address", n.Address)
		for l, path := range n.Paths {
			pk := fmt.Sprintf("%s.paths[%d]", k, l)
			ck.address(pk, path)
			if path == n.Address || slices.Contains(n.Paths[:l], path) {
				ck.bad(pk, fmt.Sprintf("%q is listed twice", path), "name each network's address once; address is already the first path")
			}
		}
		if len(n.Paths) > maxPaths {
			ck.bad(k+".paths", fmt.Sprintf("%d paths are listed", len(n.Paths)), fmt.Sprintf("list at most %d", maxPaths))
		}
		if n.Name != "" && seen[n.Name] {
			ck.bad(k+".name", fmt.Sprintf("host %q is listed twice", n.Name), "a VM needs two different hosts")
		}
		seen[n.Name] = true
	}
	if c.Node != "" && len(p.Nodes) > 0 && !seen[c.Node] {
		ck.bad(nk, fmt.Sprintf("this host, %q, is not in the list", c.Node), "add it, or correct the key node")
	}
}

var pciForm = lazyre.New(`^(?:([0-9a-f]{2}):)?([01][0-9a-f])\.[0-7]$`)

// pciPlace parses a place on a PCI bus. Each further bus is behind a port of bus 0, and has only
// the device 00. colod makes up to maxPCIBus such ports.
func pciPlace(s string) (bus int, ok bool) {
	m := pciForm().FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	n, _ := strconv.ParseUint("0"+m[1], 16, 8) // two digits, or none
	return int(n), n == 0 || n <= maxPCIBus && m[2] == "00"
}

const maxPCIBus = 8

// MaxMTU is the largest MTU of a tap device.
const MaxMTU = 65521

// minMTU is the smallest MTU that every host of an IPv4 network accepts (RFC 791).
const minMTU = 576

// network checks one network card of p, whose key path is k. devices and macs map the device names
// and MAC addresses in use to their keys, and get those of this card.
func (ck checker) network(p *Pair, n *Network, k string, devices, macs map[string]string) {
	uplink := n.Uplink
	isUplinkDerived := uplink == ""
	if isUplinkDerived && n.Tap != "" {
		uplink = n.Tap + "up"
	}
	madeByColod := []struct{ key, name, note string }{
		{k + ".tap", n.Tap, ""},
		{k + ".uplink", uplink, ""},
		{k + ".uplink", uplink + "br", " (the bridge port of the uplink)"},
	}
	if ck.has(k + ".bridge") {
		ck.ifname(k+".bridge", n.Bridge, "", 15)
	}
	for _, o := range madeByColod {
		// Skip a name that is empty or made from an empty one, and a key that has a problem
		// already.
		if o.name == "" || o.name == "br" || (!isUplinkDerived && !ck.has(o.key)) {
			continue
		}
		if !ck.ifname(o.key, o.name, o.note, 15) {
			break
		}
		if other, dup := devices[o.name]; dup {
			ck.bad(o.key, fmt.Sprintf("device %q%s is also used by %s", o.name, o.note, other), "give each device its own name")
			break
		}
		devices[o.name] = o.key
	}
	if pci := n.PCI; pci != "" {
		bus, ok := pciPlace(pci)
		switch {
		case !ok:
			ck.bad(k+".pci", fmt.Sprintf("%q is no place on a PCI bus", pci), "write it as lspci does, in quotes, such as '03.0' or '01:00.0'")
		case bus > 0 && !strings.Contains(p.VM.Machine, "q35"):
			ck.bad(k+".pci", fmt.Sprintf("machine %s has bus 0 only", p.VM.Machine), "write a place on bus 0, such as '03.0', or use machine q35")
		}
	}
	if mtu, cure := n.MTU, fmt.Sprintf("write a number from %d to %d, or 0 for the bridge's", minMTU, MaxMTU); mtu > MaxMTU {
		ck.warn(k+".mtu", fmt.Sprintf("%d is more than a tap device has: %d is used", mtu, MaxMTU), cure)
	} else if mtu > 0 && mtu < minMTU {
		ck.bad(k+".mtu", fmt.Sprintf("%d is out of range", mtu), cure)
	}
	if ck.has(k + ".mac") {
		mac, err := net.ParseMAC(n.MAC)
		// The address must be unique on all bridges together. Only the test bridge counts apart.
		scoped := hardware.ScopeMAC(n.Bridge, mac)
		switch {
		case err != nil || len(mac) != 6:
			ck.bad(k+".mac", fmt.Sprintf("%q is not a MAC address", n.MAC), `write for example "52:54:00:12:34:56"`)
		case mac[0]&1 != 0:
			ck.bad(k+".mac", fmt.Sprintf("%q is a group address", n.MAC), "the first byte must be even, for example 52")
		case macs[scoped] != "":
			ck.bad(k+".mac", fmt.Sprintf("%q is also used by %s", n.MAC, macs[scoped]), "give each network card its own address")
		default:
			macs[scoped] = k + ".mac"
		}
	}
}

// ifname checks the name of a network device (net/core/dev.c dev_valid_name:
// 1 to 15 bytes, no slash, colon or space).
func (ck checker) ifname(key, name, note string, limit int) bool {
	if len(name) == 0 || len(name) > limit || !ifName().MatchString(name) || name == "." || name == ".." {
		ck.bad(key, fmt.Sprintf("%q%s is not a network device name", name, note), fmt.Sprintf("use 1 to %d letters, digits, dots, dashes and underscores", limit))
		return false
	}
	return true
}

// reservedArgs are QEMU options that colod sets itself.
var reservedArgs = []string{"-qmp", "-incoming", "-netdev", "-nic", "-net", "-daemonize", "-S", "-pidfile", "-accel", "-enable-kvm", "-m", "-smp", "-cpu", "-machine", "-M", "-kernel", "-initrd", "-append", "-chroot", "-runas"}

func (ck checker) vm(p *Pair, key string) {
	k := key + ".vm"
	vm := &p.VM
	if ck.has(k+".memory") && (vm.Memory < 16<<20 || vm.Memory > 64<<40) {
		ck.bad(k+".memory", fmt.Sprintf("%s is out of range", vm.Memory), "use 16M to 64T")
	}
	if vm.Kernel == "" && (vm.Initrd != "" || vm.Append != "") {
		ck.bad(k, "initrd and append need a kernel", "add the key kernel, or remove them")
	}
	if ck.has(k+".qemu") && vm.QEMU == "" {
		ck.bad(k+".qemu", "the name is empty", "write for example qemu-system-x86_64")
	}
	for i, a := range vm.Args {
		name := a
		if strings.HasPrefix(name, "--") {
			name = name[1:]
		}
		// -smp is the one exception, if its value only groups the processors.
		if slices.Contains(reservedArgs, name) && !(name == "-smp" && i+1 < len(vm.Args) && ck.topology(vm, vm.Args[i+1], k)) {
			ck.bad(fmt.Sprintf("%s.args[%d]", k, i), fmt.Sprintf("%s is set by colod", a), "remove it and use the key that stands for it")
		}
	}
	for i, r := range vm.Reach {
		if r != qmp.ReachNetwork && r != qmp.ReachEverything && !filepath.IsAbs(r) {
			ck.bad(fmt.Sprintf("%s.reach[%d]", k, i), fmt.Sprintf("%q is neither an absolute path nor one of the words network and everything", r), "write the whole path")
		}
	}
	ck.storage(vm, k)
	ck.agent(vm, k)
	ck.crash(vm, k)
	ck.env(vm.Env, k+".env")
	if vm.Grace < 0 || vm.Grace.D() > time.Hour {
		ck.bad(k+".grace", fmt.Sprintf("%s is out of range", vm.Grace), "use 0s to 1h")
	}
}

func (ck checker) env(env map[string]string, key string) {
	for name := range env {
		if name == "" || strings.ContainsAny(name, "=\x00 ") {
			ck.bad(join(key, name), fmt.Sprintf("%q is not a variable's name", name), "write NAME: value")
		}
	}
}

func (ck checker) timing(p *Pair, key string) {
	if p.Hold.Min.D() < 100*time.Microsecond || p.Hold.Min.D() > 5*time.Second {
		ck.bad(key+".hold.min", fmt.Sprintf("%s is out of range", p.Hold.Min), "use 100us to 5s")
	}
	if p.Hold.Max < p.Hold.Min {
		ck.bad(key+".hold.max", fmt.Sprintf("%s is less than hold.min, %s", p.Hold.Max, p.Hold.Min), "write a larger one")
	}
	if p.Hold.Max.D() > 10*time.Second {
		ck.bad(key+".hold.max", fmt.Sprintf("%s is out of range", p.Hold.Max), "use at most 10s")
	}
	if e := p.Epoch; e.Interval.D() < 5*time.Millisecond || e.Interval.D() > 10*time.Second {
		ck.bad(key+".epoch.interval", fmt.Sprintf("%s is out of range", e.Interval), "use 5ms to 10s")
	} else if e.LatencyBound != 0 && (e.LatencyBound.D() < 5*time.Millisecond || e.LatencyBound.D() > 10*time.Second) {
		ck.bad(key+".epoch.latency_bound", fmt.Sprintf("%s is out of range", e.LatencyBound), "use 5ms to 10s, or 0s for none")
	}
	c := p.Checkpoint
	if c.IdleInterval != 0 && (c.IdleInterval.D() < 50*time.Millisecond || c.IdleInterval.D() > time.Hour) {
		ck.bad(key+".checkpoint.idle_interval", fmt.Sprintf("%s is out of range", c.IdleInterval), "use 50ms to 1h, or 0s for none")
	}
	if c.Timeout.D() < 100*time.Millisecond || c.Timeout.D() > 10*time.Minute {
		ck.bad(key+".checkpoint.timeout", fmt.Sprintf("%s is out of range", c.Timeout), "use 100ms to 10m")
	}
	if c.Retrigger.D() < 10*time.Millisecond || c.Retrigger >= c.Timeout {
		ck.bad(key+".checkpoint.retrigger", fmt.Sprintf("%s is out of range", c.Retrigger), fmt.Sprintf("use at least 10ms and less than checkpoint.timeout, %s", c.Timeout))
	}
	if c.SyncTimeout.D() < time.Second || c.SyncTimeout.D() > 24*time.Hour {
		ck.bad(key+".checkpoint.sync_timeout", fmt.Sprintf("%s is out of range", c.SyncTimeout), "use 1s to 24h")
	}
	if v := p.Verify; v.Every != 0 && (v.Every.D() < time.Hour || v.Every.D() > 8784*time.Hour) {
		ck.bad(key+".verify.every", fmt.Sprintf("%s is out of range", v.Every), "use 1h to 8784h (a year), or 0s for a week")
	}
	if p.Verify.Rate < 1<<20 {
		ck.bad(key+".verify.rate", fmt.Sprintf("%s is out of range", p.Verify.Rate), "use at least 1M")
	}
}
