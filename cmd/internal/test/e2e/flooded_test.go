package e2e

import (
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"colod/deploy/lab"
	"colod/internal/test/conntest"
	"colod/internal/test/must"
)

// TestClientsNeedNoRetransmission: the primary's host dies. On each network card, a client then
// sends one request and one SYN, and none of its later frames reaches the VM. The VM answers them
// all.
func TestClientsNeedNoRetransmission(t *testing.T) {
	beside(t)
	l := up(t, "flooded", lab.Options{Cards: 2})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs of the nodes:\n%s", l.Logs(60))
		}
	})
	servers := []netip.Addr{netip.MustParseAddr(l.IPv4OfVM()), netip.MustParseAddr(lab.CardIPv4(1))}
	connect := func() (conns []*net.TCPConn) {
		for _, server := range servers {
			must.OK(t, l.In(lab.Client, func() error {
				c, err := conntest.BeginConnect(netip.AddrPortFrom(server, 7))
				conns = append(conns, c)
				return err
			}))
			c := conns[len(conns)-1]
			t.Cleanup(func() { c.Close() })
			must.OK(t, c.SetDeadline(time.Now().Add(2*time.Minute)))
		}
		return conns
	}
	send := func(conns []*net.TCPConn, text string) {
		t.Helper()
		for _, c := range conns {
			_, err := io.WriteString(c, text)
			must.OK(t, err)
		}
	}
	expect := func(conns []*net.TCPConn, want string) {
		t.Helper()
		for i, c := range conns {
			got := make([]byte, len(want))
			if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
				t.Fatalf("card %d: the answer to %q is %q: %v", i, want, got, err)
			}
		}
	}
	open := connect()
	send(open, "before")
	expect(open, "before")
	neighbours := findNeighbours(t, l, servers)
	setNeighbours(t, l, neighbours, nil)

	// The fault returns only when all processes have ended, which can be after the takeover.
	before, killed := status(t, l), make(chan error, 1)
	go func() { _, err := l.Fault(t.Context(), lab.KillHost, before.Speaker); killed <- err }()
	must.Come(t, "the loss of the host's cables", func() bool { return !isPluggedIn(t, l, before.Speaker) })
	send(open, "meanwhile")
	fresh := connect()
	setNeighbours(t, l, neighbours, net.HardwareAddr{2, 0, 0, 0, 0, 1})
	survivor, err := l.HostStatus(t.Context(), other(before.Speaker))
	must.OK(t, <-killed)
	must.OK(t, err)
	if survivor.Generation != before.Generation {
		t.Fatal("the takeover came before the client's segments, so the test shows nothing")
	}

	expect(open, "meanwhile")
	for _, c := range fresh {
		must.Come(t, "the answer to the only SYN", func() bool { return conntest.IsConnected(c) })
	}
	setNeighbours(t, l, neighbours, nil)
	send(append(open, fresh...), "after")
	expect(append(open, fresh...), "after")
}

// findNeighbours returns the client's ARP entries for the given addresses.
func findNeighbours(t *testing.T, l *lab.Lab, ips []netip.Addr) (found []netlink.Neigh) {
	t.Helper()
	must.OK(t, l.In(lab.Client, func() error {
		all, err := netlink.NeighList(0, netlink.FAMILY_V4)
		for _, n := range all {
			for _, ip := range ips {
				if n.IP.Equal(ip.AsSlice()) {
					found = append(found, n)
				}
			}
		}
		return err
	}))
	if len(found) != len(ips) {
		t.Fatalf("the client's neighbours: %v", found)
	}
	return found
}

// setNeighbours makes the client's entries permanent, with another MAC address unless mac is nil.
func setNeighbours(t *testing.T, l *lab.Lab, entries []netlink.Neigh, mac net.HardwareAddr) {
	t.Helper()
	for _, n := range entries {
		if n.State = netlink.NUD_PERMANENT; mac != nil {
			n.HardwareAddr = mac
		}
		must.OK(t, l.In(lab.Client, func() error { return netlink.NeighSet(&n) }))
	}
}

// isPluggedIn reports whether a host is on the clients' switch. The lab takes that cable out last.
func isPluggedIn(t *testing.T, l *lab.Lab, host string) (isPlugged bool) {
	t.Helper()
	must.OK(t, l.In("sw", func() error {
		port, err := netlink.LinkByName("lan-" + host)
		isPlugged = err == nil && port.Attrs().MasterIndex != 0
		return err
	}))
	return isPlugged
}
