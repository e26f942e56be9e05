package netfilter_test

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/netfilter"
)

// echo sends a word over an open connection and expects it at the other end.
func echo(t *testing.T, ends [2]net.Conn) {
	t.Helper()
	for i, c := range ends {
		c.SetDeadline(time.Now().Add(patience))
		if _, err := c.Write([]byte("word")); err != nil {
			t.Fatal(err)
		}
		ends[1-i].SetDeadline(time.Now().Add(patience))
		if _, err := io.ReadFull(ends[1-i], make([]byte, 4)); err != nil {
			t.Fatal(err)
		}
	}
}

// remake deletes the host's bridge and makes it again as networking does, with a VLAN-aware one if
// that is wanted.
func (s *site) remake(t *testing.T, more ...string) {
	t.Helper()
	s.ip(t, "ip", "link", "del", "br0")
	s.ip(t, "ip", append([]string{"link", "add", "br0", "type", "bridge", "forward_delay", "0"}, more...)...)
	s.ip(t, "ip", "link", "set", "port0", "master", "br0")
	s.ip(t, "ip", "link", "set", "br0", "up")
}

// TestRepair: a connection of a client lives on after others have taken a part of the path away.
func TestRepair(t *testing.T) {
	for _, c := range []struct {
		name  string
		take  func(t *testing.T, s *site)
		did   string
		fresh bool
	}{
		{"port taken out", func(t *testing.T, s *site) { s.ip(t, "ip", "link", "set", "vm0upbr", "nomaster") }, "a port of br0 again", false},
		{"bridge made again", func(t *testing.T, s *site) { s.remake(t) }, "a port of br0 again", false},
		{"port on another bridge", func(t *testing.T, s *site) {
			s.ip(t, "ip", "link", "add", "br9", "type", "bridge")
			s.ip(t, "ip", "link", "set", "vm0upbr", "master", "br9")
		}, "a port of br0 again", false},
		{"uplink deleted", func(t *testing.T, s *site) { s.ip(t, "ip", "link", "del", "vm0up") }, "were made again", true},
		{"uplink down", func(t *testing.T, s *site) { s.ip(t, "ip", "link", "set", "vm0up", "down") }, "vm0up is up again", false},
		{"filters flushed", func(t *testing.T, s *site) {
			s.ip(t, "tc", "qdisc", "del", "dev", "vm0", "clsact")
			s.ip(t, "tc", "filter", "del", "dev", "vm0up", "ingress")
		}, "the filters", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			p := s.open(t)
			s.vm(t)
			setMode(t, p, netfilter.Pass)
			conn := connected(t, s.client, s.vmNS, "192.0.2.2")
			echo(t, conn)
			if did, fresh, err := p.Repair(); did != "" || fresh || err != nil {
				t.Fatalf("a whole path: %q %t %v", did, fresh, err)
			}
			c.take(t, s)
			if p.Verify() == nil {
				t.Error("the path is taken for whole")
			}
			did, fresh, err := p.Repair()
			if !strings.Contains(did, c.did) || fresh != c.fresh || err != nil {
				t.Errorf("repair: %q %t %v", did, fresh, err)
			}
			must.OK(t, p.Verify())
			echo(t, conn)
		})
	}
}

// TestRepairKeepsSettings: the port comes back with the VM's VLAN and isolation, and with an MTU
// that is no hindrance for ports that come later.
func TestRepairKeepsSettings(t *testing.T) {
	runWithAndWithoutVLANs(t, testRepairKeepsSettings)
}

func testRepairKeepsSettings(t *testing.T, aware bool) {
	s := newSite(t)
	s.host.MTU("port0", 9000)
	if aware {
		s.enableVLANs(t)
		s.config.VLANs = []netfilter.VLAN{{First: 42, Last: 42, Untagged: true}}
	}
	s.config.Isolated = true
	p := s.open(t)
	want := portOf(t, s, "vm0upbr")
	vlans := vlansOf(t, s, "vm0upbr")
	s.ip(t, "ip", "link", "del", "br0")
	s.ip(t, "ip", "link", "add", "br0", "type", "bridge", "forward_delay", "0")
	if aware {
		s.ip(t, "ip", "link", "set", "br0", "type", "bridge", "vlan_filtering", "1")
	}
	s.ip(t, "ip", "link", "set", "br0", "up")
	if _, _, err := p.Repair(); err != nil {
		t.Fatal(err)
	}
	s.ip(t, "ip", "link", "set", "port0", "master", "br0")
	if got := portOf(t, s, "vm0upbr"); got != want || !strings.Contains(got, "isolated on") {
		t.Errorf("the port has\n%s\nand had\n%s", got, want)
	}
	if got := vlansOf(t, s, "vm0upbr"); got != vlans {
		t.Errorf("the port has the VLANs %s, and had %s", got, vlans)
	}
	if got := mtus(s, "br0"); got[0] != 9000 {
		t.Errorf("the bridge's MTU is %d", got[0])
	}
}

// TestDevicesFollowTheBridgesMTU: jumbo frames that are turned on later reach the tap, unless an
// MTU is configured. colod's own port must not keep the bridge small.
func TestDevicesFollowTheBridgesMTU(t *testing.T) {
	for configured, want := range map[int]int{0: 9000, 1400: 1400} {
		s := newSite(t)
		s.config.MTU = configured
		p := s.open(t)
		s.host.MTU("port0", 9000)
		_, _, err := p.Repair()
		must.OK(t, err)
		if got := mtus(s, "br0", "vm0up", "vm0"); !slices.Equal(got, []int{9000, want, want}) {
			t.Errorf("with MTU %d configured, bridge, uplink and tap have %v", configured, got)
		}
	}
}

// TestNotRepaired: what cannot be put back is named, and a bridge that has another name serves on.
func TestNotRepaired(t *testing.T) {
	s := newSite(t)
	p := s.open(t)
	s.vm(t)
	setMode(t, p, netfilter.Pass)
	conn := connected(t, s.client, s.vmNS, "192.0.2.2")
	s.ip(t, "ip", "link", "set", "br0", "down") // Linux 6.1 renames no device that is up
	s.ip(t, "ip", "link", "set", "br0", "name", "br1", "up")
	s.forwards(t, "port0")
	s.forwards(t, "vm0upbr")
	if did, _, err := p.Repair(); did != "" || err != nil || p.Carrier() != nil {
		t.Errorf("renamed bridge: %q %v, carrier: %v", did, err, p.Carrier())
	}
	echo(t, conn)
	s.ip(t, "ip", "link", "del", "br1")
	for name, err := range map[string]error{"repair": second(p.Repair()), "carrier": p.Carrier()} {
		if !errors.Is(err, netfilter.ErrMissing) || !strings.Contains(err.Error(), "br0") {
			t.Errorf("%s without the bridge: %v", name, err)
		}
	}
	s.host.Bridge("br0", "port0")
	s.ip(t, "ip", "link", "del", "vm0")
	for name, err := range map[string]error{"repair": second(p.Repair()), "carrier": p.Carrier()} {
		if !errors.Is(err, netfilter.ErrGone) || !strings.Contains(err.Error(), "vm0") {
			t.Errorf("%s without the tap: %v", name, err)
		}
	}
}

func second(_ string, _ bool, err error) error { return err }

// TestCarrier: what leads out of the host counts, and nothing else.
func TestCarrier(t *testing.T) {
	s := newSite(t)
	p := s.open(t)
	check := func(when, want string) {
		t.Helper()
		err := p.Carrier()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", when, err, want)
		}
	}
	check("all is well", "")
	s.ip(t, "ip", "link", "set", "port0", "down")
	check("the only way out is down", "port0 is down")
	s.ip(t, "ip", "link", "set", "port0", "up")
	s.client.Down("eth0")
	check("the cable is pulled", "port0 has no carrier")
	s.ip(t, "ip", "tuntap", "add", "in0", "mode", "tap")
	s.ip(t, "ip", "link", "set", "in0", "master", "br0", "up")
	check("another guest's port is no way out", "port0 has no carrier")
	s.client.Up("eth0")
	check("plugged in again", "")
	s.ip(t, "ip", "link", "set", "port0", "nomaster")
	check("a network inside of the host", "")
	s.ip(t, "ip", "link", "set", "br0", "down")
	check("the bridge is down", "br0")
}

// TestWatch: the host's network tells of its changes.
func TestWatch(t *testing.T) {
	s := newSite(t)
	changed := make(chan struct{}, 100)
	var stop func()
	s.host.Must(func() (err error) {
		stop, err = netfilter.Watch(func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		})
		return err
	})
	defer stop()
	for _, args := range [][]string{
		{"ip", "link", "set", "port0", "nomaster"}, {"tc", "qdisc", "add", "dev", "port0", "clsact"}, {"tc", "qdisc", "del", "dev", "port0", "clsact"},
	} {
		for len(changed) > 0 {
			<-changed
		}
		s.ip(t, args[0], args[1:]...)
		select {
		case <-changed:
		case <-time.After(patience):
			t.Fatalf("nothing is told of %v", args)
		}
	}
}
