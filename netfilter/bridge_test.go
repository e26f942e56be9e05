package netfilter_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"colod/internal/hardware"
	"colod/internal/test/must"
	"colod/netfilter"
	"colod/proxy/netnstest"
)

// adopt opens the path on the tap of a VM that runs on the bridge.
func (s *site) adopt(t testing.TB) (p *netfilter.Path) {
	t.Helper()
	s.config.Running, s.config.FromBridge = true, true
	s.host.Must(func() (err error) { p, err = netfilter.Open(s.config); return err })
	return p
}

func mtus(s *site, names ...string) (out []int) {
	for _, n := range names {
		out = append(out, s.host.Device(n).Attrs().MTU)
	}
	return out
}

// TestBridgeKeepsMTU: a bridge takes the least MTU of its ports, and none of ours is less than the
// others'.
func TestBridgeKeepsMTU(t *testing.T) {
	for _, c := range []struct{ configured, tap int }{{0, 9000}, {1500, 1500}, {9000, 9000}} {
		s := newSite(t)
		s.host.MTU("port0", 9000)
		s.config.MTU = c.configured
		p := s.open(t)
		if got := mtus(s, "br0", "vm0", "vm0up"); got[0] != 9000 || got[1] != c.tap || got[2] != c.tap {
			t.Errorf("MTU %d configured: bridge, tap and uplink have %v, want 9000 and %d", c.configured, got, c.tap)
		}
		setMode(t, p, netfilter.Pass)
		must.OK(t, p.HandOver())
		if got := mtus(s, "br0"); got[0] != 9000 {
			t.Errorf("MTU %d configured: the bridge has %d after the hand-over", c.configured, got[0])
		}
	}
}

// TestMTUFollowsBridge: ports that were made for a smaller network do not hold the bridge back for
// ever.
func TestMTUFollowsBridge(t *testing.T) {
	s := newSite(t)
	p := s.open(t)
	s.host.MTU("port0", 9000)
	must.OK(t, p.Detach())
	s.open(t)
	if got := mtus(s, "br0", "vm0", "vm0up"); got[0] != 9000 || got[1] != 9000 || got[2] != 9000 {
		t.Errorf("bridge, tap and uplink have the MTUs %v", got)
	}
}

// TestAdoptedPortKeepsBridgesMTU: the bridge has the small MTU of a VM's tap before, while and
// after the path exists.
func TestAdoptedPortKeepsBridgesMTU(t *testing.T) {
	s := newSite(t)
	s.host.MTU("port0", 9000)
	s.addTap(t)
	s.vm(t)
	s.ip(t, "ip", "link", "set", "vm0", "master", "br0", "up")
	check := func(when string) {
		t.Helper()
		if got := mtus(s, "br0"); got[0] != 1500 {
			t.Errorf("%s: the bridge's MTU is %d", when, got[0])
		}
	}
	check("on the bridge")
	p := s.adopt(t)
	check("in the path")
	must.OK(t, p.Detach())
	p = s.adopt(t)
	check("opened again")
	must.OK(t, p.HandOver())
	check("handed over")
}

// onBridge returns a site whose VM runs on the bridge, by a tap of its own.
func onBridge(t testing.TB) *site {
	t.Helper()
	s := newSite(t)
	s.addTap(t)
	s.vm(t)
	s.ip(t, "ip", "link", "set", "vm0", "master", "br0", "up")
	return s
}

func (s *site) run(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := s.host.Run(name, args...)
	must.OK(t, err)
	return out
}

// portState is what ip(8) tells of a port and nobody has set.
var portState = regexp.MustCompile(`(state \S+|mcast_router \d|port_id \S+|port_no \S+|designated_port \S+|designated_\S+ \S+|root_id \S+|\S+_timer +\S+|mcast_n_groups \d+) `)

// portOf is what the bridge keeps for one of its ports.
func portOf(t testing.TB, s *site, dev string) string {
	t.Helper()
	_, port, ok := strings.Cut(s.run(t, "ip", "-d", "link", "show", "dev", dev), "bridge_slave ")
	if !ok {
		t.Fatalf("%s is no port", dev)
	}
	port, _, _ = strings.Cut(port, "\n")
	port, _, _ = strings.Cut(port, "numtxqueues")
	return portState.ReplaceAllString(port, "")
}

// TestPortSettingsMove: what an administrator has set for the VM's port holds in the path, and on
// the bridge again.
func TestPortSettingsMove(t *testing.T) {
	s := onBridge(t)
	plain := portOf(t, s, "vm0")
	s.ip(t, "bridge", "link", "set", "dev", "vm0", "isolated", "on", "hairpin", "on", "cost", "77", "priority", "9", "learning", "off",
		"flood", "off", "mcast_flood", "off", "neigh_suppress", "on", "guard", "on", "fastleave", "on")
	s.ip(t, "bridge", "fdb", "replace", vmMAC, "dev", "vm0", "master", "static")
	s.ip(t, "bridge", "mdb", "add", "dev", "br0", "port", "vm0", "grp", "239.1.1.1", "permanent")
	s.ip(t, "bridge", "mdb", "add", "dev", "br0", "port", "vm0", "grp", "ff0e::7", "temp")
	want := portOf(t, s, "vm0")
	if want == plain {
		t.Fatalf("the settings do not show: %s", want)
	}
	address := func(dev string) {
		t.Helper()
		if out := s.run(t, "bridge", "fdb", "show", "br", "br0"); !strings.Contains(out, fmt.Sprintf("%s dev %s master br0 static", vmMAC, dev)) {
			t.Errorf("the guest's address is not behind %s:\n%s", dev, out)
		}
		out := s.run(t, "bridge", "mdb", "show", "dev", "br0")
		for _, group := range []string{"239.1.1.1 permanent", "ff0e::7 temp"} {
			if !strings.Contains(out, fmt.Sprintf("port %s grp %s", dev, group)) {
				t.Errorf("the group %s does not go to %s:\n%s", group, dev, out)
			}
		}
	}
	for range 2 {
		p := s.adopt(t)
		if got := portOf(t, s, "vm0upbr"); got != want {
			t.Errorf("the path's port has\n%s\nwant\n%s", got, want)
		}
		address("vm0upbr")
		must.OK(t, p.HandOver())
		if got := portOf(t, s, "vm0"); got != want {
			t.Errorf("the tap has\n%s\nwant\n%s", got, want)
		}
		address("vm0")
	}
	p := s.adopt(t)
	s.host.Delete("vm0upbr") // with the settings; the journal has them
	must.OK(t, p.Detach())
	p = s.adopt(t)
	if got := portOf(t, s, "vm0upbr"); got != want {
		t.Errorf("the path's port that was made anew has\n%s\nwant\n%s", got, want)
	}
	must.OK(t, p.Remove())
	if got := portOf(t, s, "vm0"); got != want {
		t.Errorf("the tap that was given back has\n%s\nwant\n%s", got, want)
	}
}

// TestIsolatedVMStaysIsolated: a neighbour that may not reach the VM cannot, in the path and
// after it.
func TestIsolatedVMStaysIsolated(t *testing.T) {
	s := onBridge(t)
	other := netnstest.New(t, "other")
	netnstest.Veth(other, "eth0", s.host, "port1")
	s.ip(t, "ip", "link", "set", "port1", "master", "br0")
	other.Addr("eth0", "192.0.2.3/24")
	for _, d := range []string{"port1", "vm0"} {
		s.ip(t, "bridge", "link", "set", "dev", d, "isolated", "on")
	}
	check := func(when string) {
		t.Helper()
		l := s.vmNS.Listen("192.0.2.2:0")
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if c, err := s.client.Dial(ctx, "tcp", l.Addr().String()); err != nil {
			t.Errorf("%s: a client cannot reach the guest: %v", when, err)
		} else {
			c.Close()
		}
		ctx, cancel = context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		if c, err := other.Dial(ctx, "tcp", l.Addr().String()); err == nil {
			c.Close()
			t.Errorf("%s: the isolated neighbour reaches the guest", when)
		}
	}
	check("on the bridge")
	p := s.adopt(t)
	check("in the path")
	must.OK(t, p.HandOver())
	check("handed over")
}

// TestConfiguredIsolation: the VM's port is isolated when the configuration says so.
func TestConfiguredIsolation(t *testing.T) {
	s := newSite(t)
	s.config.Isolated = true
	s.open(t)
	if got := portOf(t, s, "vm0upbr"); !strings.Contains(got, "isolated on") {
		t.Errorf("the port has %s", got)
	}
}

// TestBridgeKeepsAddress: a bridge without an address of its own has the lowest of its ports', and
// no port of ours changes it.
func TestBridgeKeepsAddress(t *testing.T) {
	address := func(s *site) string { return s.host.Device("br0").Attrs().HardwareAddr.String() }
	for range 4 {
		s := newSite(t)
		s.host.MAC("port0", "b4:96:91:aa:bb:cc")
		p := s.open(t)
		setMode(t, p, netfilter.Pass)
		must.OK(t, p.HandOver())
		if got := address(s); got != "b4:96:91:aa:bb:cc" {
			t.Errorf("the bridge's address became %s", got)
		}
	}
	s := onBridge(t)
	s.host.MAC("vm0", "02:00:00:00:00:01")
	for range 2 {
		p := s.adopt(t)
		if got := address(s); got != "02:00:00:00:00:01" {
			t.Errorf("the bridge had the tap's address, and has %s with the tap in the path", got)
		}
		must.OK(t, p.HandOver())
		if got := address(s); got != "02:00:00:00:00:01" {
			t.Errorf("the bridge had the tap's address, and has %s after the path", got)
		}
	}
}

// talk sends a byte over a connection every few milliseconds until the returned function is called,
// which gives the longest time without one.
func talk(t testing.TB, ends [2]net.Conn) (silence func() time.Duration) {
	t.Helper()
	stop, done := make(chan struct{}), make(chan time.Duration)
	go func() {
		var longest time.Duration
		last, b := time.Now(), make([]byte, 1)
		for {
			select {
			case <-stop:
				done <- longest
				return
			case <-time.After(5 * time.Millisecond):
			}
			ends[0].SetDeadline(time.Now().Add(patience))
			ends[1].SetDeadline(time.Now().Add(patience))
			_, err := ends[0].Write(b)
			if err == nil {
				_, err = ends[1].Read(b)
			}
			if err != nil {
				t.Error(err)
			}
			longest, last = max(longest, time.Since(last)), time.Now()
		}
	}()
	return func() time.Duration { close(stop); return <-done }
}

// TestJoinAndBack: a tap that waits on the bridge leaves it when the VM is not handed over after
// all; a hand-over continues where an earlier hand-over has failed.
func TestJoinAndBack(t *testing.T) {
	s := newSite(t)
	p := s.open(t)
	s.vm(t)
	if _, err := p.Join(); err == nil || !strings.Contains(err.Error(), "mute") {
		t.Errorf("a guest that must not speak joins the bridge: %v", err)
	}
	setMode(t, p, netfilter.Pass)
	ends := connected(t, s.client, s.vmNS, "192.0.2.2")
	silence := talk(t, ends)
	for range 3 {
		if _, err := p.Join(); err != nil {
			t.Fatal(err)
		}
		if s.host.Device("vm0").Attrs().MasterIndex == 0 {
			t.Error("the tap is no port")
		}
		if err := p.Verify(); err != nil {
			t.Error(err)
		}
		must.OK(t, errors.Join(p.SetMode(netfilter.Steal), p.SetMode(netfilter.Pass)))
		if s.host.Device("vm0").Attrs().MasterIndex != 0 {
			t.Error("the tap is still a port")
		}
	}
	if _, err := p.Join(); err != nil {
		t.Fatal(err)
	}
	silence()
	s.host.Delete("vm0up")
	must.OK(t, p.HandOver())
	if got := portOf(t, s, "vm0"); !strings.Contains(got, " flood on") || !strings.Contains(got, "bcast_flood on") {
		t.Errorf("the tap has %s", got)
	}
	exchange(t, s.client, s.vmNS, "192.0.2.2", 1<<20)
}

// TestPortStaysForNextPath: the VM comes into the path by another tap, and out again, without a new
// port that would have to wait.
func TestPortStaysForNextPath(t *testing.T) {
	s := newSite(t)
	before := snapshot(t, s)
	p := s.open(t)
	port := s.host.Device("vm0upbr").Attrs().Index
	for _, tap := range []string{"vm1", "vm0"} {
		must.OK(t, p.Leave())
		if s.host.Exists(s.config.Tap) {
			t.Errorf("the former path's tap %s is left", s.config.Tap)
		}
		s.config.Tap = tap
		s.host.Must(func() (err error) { p, err = netfilter.Open(s.config); return err })
		if got := s.host.Device("vm0upbr").Attrs().Index; got != port {
			t.Errorf("the path of %s has a new port", tap)
		}
		if p.Mode() != netfilter.Mute {
			t.Errorf("the path of %s begins as %v", tap, p.Mode())
		}
	}
	s.vm(t)
	setMode(t, p, netfilter.Pass)
	exchange(t, s.client, s.vmNS, "192.0.2.2", 1<<20)
	must.OK(t, p.Leave())
	s.host.Must(func() error { _, err := netfilter.Clean(s.config.Dir, s.config.Owner); return err })
	if after := snapshot(t, s); after != before {
		t.Errorf("left:\n%s\nbefore:\n%s", after, before)
	}
}

// enableVLANs makes the bridge VLAN-aware, with port0 as a trunk of VLAN 100 that the client is
// untagged in. It skips the test if the kernel cannot filter VLANs.
func (s *site) enableVLANs(t testing.TB) {
	t.Helper()
	if out, err := s.host.Run("ip", "link", "set", "br0", "type", "bridge", "vlan_filtering", "1"); err != nil {
		t.Skipf("needs a kernel with CONFIG_BRIDGE_VLAN_FILTERING: %s", out)
	}
	s.ip(t, "bridge", "vlan", "del", "dev", "port0", "vid", "1")
	s.ip(t, "bridge", "vlan", "add", "dev", "port0", "vid", "100", "pvid", "untagged")
}

// runWithAndWithoutVLANs runs test as two subtests, so that a kernel without VLAN filtering skips
// only one.
func runWithAndWithoutVLANs(t *testing.T, test func(t *testing.T, aware bool)) {
	t.Run("plain bridge", func(t *testing.T) { test(t, false) })
	t.Run("VLAN-aware bridge", func(t *testing.T) { test(t, true) })
}

func vlansOf(t testing.TB, s *site, dev string) string {
	t.Helper()
	return strings.Join(strings.Fields(s.run(t, "bridge", "vlan", "show", "dev", dev)), " ")
}

// TestConfiguredVLAN: the VM is in the VLAN that its configuration names, also after the hand-over.
func TestConfiguredVLAN(t *testing.T) {
	s := newSite(t)
	s.config.VLANs = []netfilter.VLAN{{First: 100, Last: 100, Untagged: true}, {First: 200, Last: 210}}
	s.enableVLANs(t)
	p := s.open(t)
	s.vm(t)
	setMode(t, p, netfilter.Pass)
	exchange(t, s.client, s.vmNS, "192.0.2.2", 1<<20)
	want := strings.Replace(vlansOf(t, s, "vm0upbr"), "vm0upbr", "vm0", 1)
	if !strings.Contains(want, "vm0 100 PVID Egress Untagged 200") || strings.Contains(want, " 1 ") {
		t.Errorf("the port has the VLANs %s", want)
	}
	must.OK(t, p.HandOver())
	if got := vlansOf(t, s, "vm0"); got != want {
		t.Errorf("the tap has the VLANs %s, want %s", got, want)
	}
	exchange(t, s.client, s.vmNS, "192.0.2.2", 1<<20)
}

// TestAdoptedVMStaysInItsVLAN: if the configuration names no VLANs, the VM keeps the VLANs of
// its tap.
func TestAdoptedVMStaysInItsVLAN(t *testing.T) {
	runWithAndWithoutVLANs(t, testAdoptedVMStaysInItsVLAN)
}

func testAdoptedVMStaysInItsVLAN(t *testing.T, aware bool) {
	s := onBridge(t)
	if aware {
		s.enableVLANs(t)
		s.ip(t, "bridge", "vlan", "del", "dev", "vm0", "vid", "1")
		s.ip(t, "bridge", "vlan", "add", "dev", "vm0", "vid", "100", "pvid", "untagged")
	}
	said := &netfilter.Port{VLANs: []netfilter.VLAN{{First: 100, Last: 100, Untagged: true}}}
	if !aware {
		said.VLANs = nil
	}
	s.host.Must(func() error {
		if got, err := netfilter.PortOf("vm0"); err != nil || !reflect.DeepEqual(got, said) {
			t.Errorf("the guest's port is %+v, %v; want %+v", got, err, said)
		}
		if got, err := netfilter.PortOf("port9"); err != nil || got != nil {
			t.Errorf("a device that is not there is the port %+v, %v", got, err)
		}
		return nil
	})
	want := vlansOf(t, s, "vm0")
	ends := connected(t, s.client, s.vmNS, "192.0.2.2")
	silence := talk(t, ends)
	for range 2 {
		p := s.adopt(t)
		if got := strings.Replace(vlansOf(t, s, "vm0upbr"), "vm0upbr", "vm0", 1); got != want {
			t.Errorf("the path's port has the VLANs %s, want %s", got, want)
		}
		must.OK(t, p.HandOver())
		if got := vlansOf(t, s, "vm0"); got != want {
			t.Errorf("the tap has the VLANs %s, want %s", got, want)
		}
	}
	silence()
}

// TestNewDevicesAreMarked: services that configure new devices know ours by their addresses, or a
// tap's first name, at each instant; the rules that say so are those of the package.
func TestNewDevicesAreMarked(t *testing.T) {
	rules, err := os.ReadFile("../deploy/udev/84-colod.rules")
	must.OK(t, err)
	known := regexp.MustCompile(`KERNEL!="(\w+)\*", ATTR\{address\}!="([0-9a-f:]+)\*"`).FindSubmatch(rules)
	if known == nil {
		t.Fatalf("the rules name no address:\n%s", rules)
	}
	s := newSite(t)
	seen, done := make(chan netlink.LinkUpdate, 1000), make(chan struct{})
	s.host.Must(func() error { return netlink.LinkSubscribe(seen, done) })
	s.open(t)
	marked := map[string]bool{}
	for end := time.After(patience); len(marked) < 4; {
		select {
		case u := <-seen:
			a := u.Attrs()
			if a.Name == "port0" || a.Name == "br0" {
				continue
			}
			if !strings.HasPrefix(a.Name, string(known[1])) && !strings.HasPrefix(a.HardwareAddr.String(), string(known[2])) {
				t.Fatalf("%s was there with the address %s", a.Name, a.HardwareAddr)
			}
			marked[strings.TrimRight(a.Name, "0123456789")] = true
		case <-end:
			t.Fatalf("seen: %v", marked)
		}
	}
	close(done)
	for range seen { // until the subscription has ended
	}
}

// TestOnlyPathMakesIsolatedBridge: a question about the bridge that leads nowhere changes nothing on
// the host. A VM's path makes that bridge, and makes it again if it is removed.
func TestOnlyPathMakesIsolatedBridge(t *testing.T) {
	const name = hardware.TestBridge
	s := newSite(t)
	s.host.Must(func() error {
		for question, ask := range map[string]func(){
			"CheckBridge": func() { _ = netfilter.CheckBridge(name) },
			"CheckVLANs":  func() { _ = netfilter.CheckVLANs(name, nil) },
			"Carrier":     func() { _ = netfilter.Carrier(name) },
			"Firewall":    func() { _, _ = netfilter.Firewall(name) },
			"PortDelay":   func() { _, _ = netfilter.PortDelay(name) },
		} {
			ask()
			if made, err := netlink.LinkByName(name); err == nil {
				t.Errorf("%s has made the bridge", question)
				_ = netlink.LinkDel(made)
			}
		}
		if err := netfilter.CheckVLANs(name, []netfilter.VLAN{{First: 7, Last: 7}}); err == nil || errors.Is(err, netfilter.ErrMissing) {
			t.Errorf("a VLAN on the bridge is not refused: %v", err)
		}
		return netfilter.CheckVLANs(name, nil)
	})
	s.config.Bridge = name
	p := s.open(t)
	setMode(t, p, netfilter.Pass)
	bridge := s.host.Device(name)
	s.host.Must(func() error { return netlink.LinkDel(bridge) })
	_, _, err := p.Repair()
	must.OK(t, err)
	must.OK(t, p.Verify())
}
