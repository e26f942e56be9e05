package proxy

import (
	"net"
	"net/netip"
	"testing"

	"colod/internal/frame"
	"colod/internal/test/must"
	"colod/proxy/afpacket"
	"colod/proxy/netnstest"
)

// TestGroupsAfterTakeover: the VM reports its multicast groups at its new port at once, where a
// switch would otherwise wait for the next querier.
func TestGroupsAfterTakeover(t *testing.T) {
	p := newPair(t)
	groups := map[netip.Addr]bool{netip.MustParseAddr("239.1.2.3"): false, netip.MustParseAddr("ff15::123"): false}
	for _, g := range p.vmNS {
		for group := range groups {
			g.Must(func() error {
				dev, err := net.InterfaceByName(netnstest.VMDevice)
				if err != nil {
					return err
				}
				c, err := net.ListenMulticastUDP("udp", dev, &net.UDPAddr{IP: group.AsSlice(), Port: 5000})
				if err == nil {
					t.Cleanup(func() { c.Close() })
				}
				return err
			})
		}
	}
	var rx *afpacket.RX
	p.client.Must(func() (err error) {
		rx, err = afpacket.OpenRX("eth0", afpacket.Options{IgnoreOutgoing: true})
		return err
	})
	defer rx.Close()
	p.protect(0, 1)
	p.must(p.proxy[0].Mute(p.ctx()))
	p.must(p.proxy[1].Promote(p.ctx()))
	bufs, meta := [][]byte{make([]byte, afpacket.BufSize)}, make([]afpacket.Meta, 1)
	must.Come(t, "the reports", func() bool {
		for {
			n, err := rx.Recv(bufs, meta)
			p.must(err)
			if n == 0 {
				break
			}
			for _, group := range answers(bufs[0][:meta[0].Len]) {
				if _, ours := groups[group]; ours {
					groups[group] = true
				}
			}
		}
		for _, reported := range groups {
			if !reported {
				return false
			}
		}
		return true
	})
}

// answers are the groups that a host reports since it was asked, not since it has joined them just
// now (RFC 3376 section 4.2.12: record type 2; RFC 3810 section 5.2.12).
func answers(buf []byte) (groups []netip.Addr) {
	var p frame.Parsed
	frame.Parse(buf, &p)
	if p.Kind != frame.KindGroup || p.ICMPType != 0x22 && p.ICMPType != 143 {
		return nil
	}
	size := 4
	if p.IPv6 {
		size = 16
	}
	for r := buf[p.L4+8 : p.End]; len(r) >= 4+size; r = r[4+size:] { // none has sources
		if group, _ := netip.AddrFromSlice(r[4 : 4+size]); r[0] == 2 {
			groups = append(groups, group)
		}
	}
	return groups
}
