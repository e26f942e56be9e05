package trial

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// TestReach: two hosts whose bridges are on one network, and a VM on one of them, with link-local
// addresses alone.
func TestReach(t *testing.T) {
	a, b, vm := netnstest.New(t, "a"), netnstest.New(t, "b"), netnstest.New(t, "guest")
	netnstest.Veth(a, "lan0", b, "lan0")
	netnstest.Veth(vm, "eth0", b, "vm0")
	a.Bridge("br0", "lan0")
	b.Bridge("br0", "lan0", "vm0")
	within := func(limit time.Duration) context.Context {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		t.Cleanup(cancel)
		return ctx
	}
	a.Must(func() error {
		if addr, err := findLinkLocal("br0"); err == nil {
			t.Errorf("a bridge without IPv6 has the address %s", addr)
		}
		return nil
	})
	a.Addr("br0", "fe80::a/64")
	b.Addr("br0", "fe80::b/64")
	vm.Addr("eth0", "fe80::c/64", "169.254.7.7/16")
	l := vm.Listen("[fe80::c%eth0]:7")
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(c, c)
			c.Close()
		}
	}()
	const long, short = 20 * time.Second, 300 * time.Millisecond
	look := func(forEcho, forARP, forHost time.Duration) (echo, arp, host bool) {
		a.Must(func() error {
			if addr, err := findLinkLocal("br0"); err != nil || addr.String() != "fe80::a%br0" {
				t.Errorf("the bridge's address is %s, %v", addr, err)
			}
			_, err := Echo(within(forEcho), netip.MustParseAddr("fe80::c%br0"))
			echo = err == nil
			_, err = askByARP(within(forARP), "br0", broadcastMAC, netip.MustParseAddr("169.254.7.7"))
			arp = err == nil
			host, err = findNeighbour(within(forHost), "br0", netip.MustParseAddr("fe80::b"))
			return err
		})
		return echo, arp, host
	}
	if echo, arp, host := look(long, long, long); !echo || !arp || !host {
		t.Errorf("answers: echo %v, ARP %v, host %v", echo, arp, host)
	}
	// A switch that keeps the VM's address at another port sends only broadcasts to the VM.
	var mac net.HardwareAddr
	vm.Must(func() error {
		dev, err := net.InterfaceByName("eth0")
		mac = dev.HardwareAddr
		return err
	})
	direct := func(limit time.Duration) (known bool) {
		a.Must(func() error {
			_, err := askByARP(within(limit), "br0", mac, netip.MustParseAddr("169.254.7.7"))
			known = err == nil
			return nil
		})
		return known
	}
	if !direct(long) {
		t.Error("the guest does not answer what is sent to it alone")
	}
	b.Must(func() error {
		wrong, err := netlink.LinkByName("lan0")
		if err != nil {
			return err
		}
		return netlink.NeighSet(&netlink.Neigh{LinkIndex: wrong.Attrs().Index, Family: unix.AF_BRIDGE, State: netlink.NUD_NOARP, Flags: netlink.NTF_MASTER | netlink.NTF_STICKY, HardwareAddr: mac})
	})
	if echo, arp, host := look(short, long, long); echo || !arp || !host || direct(short) {
		t.Errorf("at the wrong port: echo %v, ARP %v, host %v", echo, arp, host)
	}
	b.Down("vm0")
	if echo, arp, host := look(short, short, long); echo || arp || !host {
		t.Errorf("without the guest: echo %v, ARP %v, host %v", echo, arp, host)
	}
	b.Down("lan0")
	if _, _, host := look(short, short, short); host {
		t.Error("a host whose wire is cut is seen")
	}
}
