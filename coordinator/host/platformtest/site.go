package platformtest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// Site is what the hosts a, b and c of a test need to meet on the loopback device: certificates,
// addresses, and configurations with one VM, named g.
type Site struct {
	T     testing.TB
	Dir   string // holds all files, in a directory for each host
	Hosts *Hosts
	CA    *certs.Authority
	Addr  map[string]string // by host

	HostNames   []string // the VM's hosts; a and b if it is empty. The others are spares
	WitnessYAML string   // the witness in the configuration; a file if it is empty
	EntryYAML   string   // further lines of the VM's configuration; {dir} is the host's directory
	VMYAML      string   // further keys below vm, each after a comma
	NetworkYAML string   // the VM's network, if it is not one card
}

// NewSite makes a site, which is removed when the test ends. A quick run has only a quarter of the
// tests that need a site.
func NewSite(t testing.TB) *Site {
	t.Helper()
	need.Turn(t)
	dir, err := os.MkdirTemp("", "colod") // short: unix sockets live in it
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	ca, err := certs.NewAuthority("test", time.Hour)
	must.OK(t, err)
	s := &Site{T: t, Dir: dir, Hosts: NewHosts(), CA: ca, Addr: map[string]string{}}
	t.Cleanup(s.Hosts.End)
	for _, n := range []string{"a", "b", "c"} {
		s.Addr[n] = FreeAddr(t)
		s.WriteCerts(n, n, ca)
	}
	return s
}

// given holds the ports that FreeAddr has returned.
var given sync.Map

// FreeAddr returns a loopback address on which nobody listens, a different one at each call. Its
// port is below 32768, where the ports begin that the kernel assigns itself. So no outgoing
// connection, and no listener on port 0, can take it before it is used.
func FreeAddr(t testing.TB) string {
	t.Helper()
	for range 1000 {
		address := fmt.Sprintf("127.0.0.1:%d", 10_000+rand.IntN(22_000))
		if _, again := given.LoadOrStore(address, true); again {
			continue
		}
		if l, err := net.Listen("tcp", address); err == nil {
			l.Close()
			return address
		}
	}
	t.Fatal("no port is free")
	return ""
}

// WriteCerts writes a host's certificate files. The certificate is issued for name, which may
// differ from the host's name.
func (s *Site) WriteCerts(host, name string, ca *certs.Authority) {
	s.T.Helper()
	dir := filepath.Join(s.Dir, host, "tls")
	os.RemoveAll(dir)
	id, err := ca.Issue(name, time.Hour)
	if err == nil {
		err = id.Save(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node.key"))
	}
	if err == nil {
		err = ca.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	}
	must.OK(s.T, err)
}

// Config writes and returns the configuration of a host.
func (s *Site) Config(host string) *config.Config {
	s.T.Helper()
	dir := filepath.Join(s.Dir, host)
	arb := s.WitnessYAML
	if arb == "" {
		arb = fmt.Sprintf("{file: {path: %s/arbiter}}", s.Dir)
	}
	list := s.HostNames
	if len(list) == 0 {
		list = []string{"a", "b"}
	}
	var hosts []string
	for _, n := range list {
		hosts = append(hosts, fmt.Sprintf("{name: %s, address: %q}", n, s.Addr[n]))
	}
	vms := fmt.Sprintf(`
  - name: g
    nodes: [%s]
    %s
    vm: {memory: 64M, grace: 10s%s}
%s`, strings.Join(hosts, ", "), cmp.Or(s.NetworkYAML, `network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}`), s.VMYAML, strings.ReplaceAll(s.EntryYAML, "{dir}", dir))
	if !slices.Contains(list, host) {
		vms = " []\nspare: {bridge: br0}\n"
	}
	text := fmt.Sprintf(`
node: %s
listen: %s
tls: {ca: tls/ca.pem, cert: tls/node.pem, key: tls/node.key}
state_dir: %s/state
run_dir: %s/run
heartbeat: {interval: 20ms, timeout: 1s}
arbiter: %s
pairs:%s`, host, s.Addr[host], dir, dir, arb, vms)
	cfg, err := config.Parse(filepath.Join(dir, "colod.yaml"), []byte(text))
	must.OK(s.T, err)
	must.OK(s.T, os.WriteFile(cfg.File, []byte(text), 0o600))
	return cfg
}

// QEMU returns the QEMU of the VM g that was launched last on a host, or nil.
func (s *Site) QEMU(host string) *QEMU {
	return s.Hosts.QEMU(platform.VMDir(filepath.Join(s.Dir, host, "run"), "g"))
}
