package proxy

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// announced returns the frames of a takeover, each with its VLAN, its MAC address and the IP
// address that it claims, after the VM has sent some frames and got others. The IP addresses that
// are shown to people follow.
func announced(sent, got [][]byte) (all []string) {
	p := bareProxy(roleSecondary)
	p.opt.MAC = net.HardwareAddr{0x52, 0x54, 0, 0x12, 0x34, 0x56}
	var pd frame.Parsed
	for _, b := range sent {
		frame.Parse(b, &pd)
		p.addrs.learnFromOutput(b, &pd)
	}
	for _, b := range got {
		p.sec.deliverInput(p, b)
	}
	p.announceAddresses()
	var byARP []string // without a claim
	for _, b := range p.upTX.tx.(*sink).frames {
		frame.Parse(b, &pd)
		s := fmt.Sprintf("vlan %d %x", pd.VLAN&0xfff, b[frame.VnetLen+6:frame.VnetLen+12])
		if pd.Kind == frame.KindARP && pd.Src == pd.Dst && [4]byte(pd.Src[12:]) == [4]byte{} {
			byARP = append(byARP, s)
			continue
		}
		if pd.Kind == frame.KindARP || pd.Kind == frame.KindND {
			s += " " + netip.AddrFrom16(pd.Src).Unmap().String()
		}
		all = append(all, s)
	}
	if !slices.Equal(byARP, all) {
		all = append(all, fmt.Sprint("by ARP only: ", byARP))
	}
	slices.Sort(all)
	for _, ip := range p.addrs.listIPs() {
		all = append(all, "shown to people only: "+ip.String())
	}
	return all
}

// TestOnlyMACAddressesAreAnnounced: colod claims no IP address for the VM. It shows the addresses
// that the VM answers for by ARP and neighbour advertisements, until another host does. An address
// that the VM merely sends from may be a balancer's, or a routed network's.
func TestOnlyMACAddressesAreAnnounced(t *testing.T) {
	ip := netip.MustParseAddr
	link := func(mac byte, vlan ...uint16) frametest.Link {
		l := frametest.DefaultLink
		l.VLAN = vlan
		l.SrcMAC[5] = mac
		return l
	}
	advertise := func(addr string, flags byte) []byte {
		body := append([]byte{flags, 0, 0, 0}, ip(addr).AsSlice()...)
		return frametest.ICMP(link(0x56), ip(addr), ip("2001:db8::1"), 136, 0, body)
	}
	from := func(l frametest.Link, src string) []byte {
		return frametest.TCP{Link: l, Src: frametest.A(src), Dst: frametest.A("198.51.100.7:40000"), Flags: frame.ACK}.Bytes()
	}
	const base, shown = "vlan 0 525400123456", "shown to people only: "
	for _, c := range []struct {
		name      string
		sent, got [][]byte
		want      []string
	}{
		{"a silent guest", nil, nil, []string{base}},
		{"a balancer's address", [][]byte{from(link(0x56), "192.0.2.100:80")}, nil, []string{base}},
		{"the answer to a question", [][]byte{frametest.ARP(link(0x56), 2, ip("192.0.2.10"), ip("192.0.2.1"))}, nil, []string{base, shown + "192.0.2.10"}},
		{"a question whether an address is free", [][]byte{frametest.ARP(link(0x56), 1, ip("0.0.0.0"), ip("192.0.2.10"))}, nil, []string{base}},
		{"a tagged address, with priority", [][]byte{frametest.ARP(link(0x56, 0xa01e), 1, ip("10.30.0.2"), ip("10.30.0.1"))}, nil,
			[]string{base, "vlan 30 525400123456", shown + "10.30.0.2"}},
		{"a container with a MAC address of its own", [][]byte{frametest.ARP(link(0x77), 2, ip("192.0.2.11"), ip("192.0.2.1"))}, nil,
			[]string{base, "vlan 0 525400123477", shown + "192.0.2.11"}},
		{"IPv6", [][]byte{advertise("2001:db8::10", 0x60)}, nil, []string{base, shown + "2001:db8::10"}},
		{"an IPv6 router", [][]byte{advertise("fe80::1", 0xe0)}, nil, []string{base, shown + "fe80::1"}},
		{"IPv6 on behalf of another", [][]byte{advertise("2001:db8::11", 0x40)}, nil, []string{base}},
		{"an address that has moved away", [][]byte{frametest.ARP(link(0x56), 1, ip("192.0.2.10"), ip("192.0.2.1")), frametest.ARP(link(0x56), 1, ip("192.0.2.50"), ip("192.0.2.50"))},
			[][]byte{frametest.ARP(link(1), 1, ip("192.0.2.50"), ip("192.0.2.50"))}, []string{base, shown + "192.0.2.10"}},
	} {
		if got := announced(c.sent, c.got); !slices.Equal(got, c.want) {
			t.Errorf("%s: announced %q, want %q", c.name, got, c.want)
		}
	}
}

// FuzzAddresses: whatever the VM and others send, the announcements are whole frames.
func FuzzAddresses(f *testing.F) {
	ip := netip.MustParseAddr
	tagged := frametest.Link{VLAN: []uint16{7, 8}}
	f.Add(frametest.ARP(tagged, 2, ip("192.0.2.10"), ip("192.0.2.1")), false)
	f.Add(frametest.ICMP(tagged, ip("2001:db8::1"), ip("2001:db8::2"), 136, 0, append([]byte{0x20, 0, 0, 0}, ip("2001:db8::1").AsSlice()...)), true)
	f.Fuzz(func(t *testing.T, buf []byte, got bool) {
		if len(buf) < frame.VnetLen+14 {
			return
		}
		sent := [][]byte{buf}
		if got {
			sent = append(sent, buf)
		}
		for _, s := range announced(sent, sent[1:]) {
			if len(s) < len("vlan 0 525400123456") {
				t.Errorf("announced %q", s)
			}
		}
	})
}

// TestAnnouncementsPassARPInspection: a host takes 30 VMs over at once. Each MAC address moves at
// once, each gets its ARP, and no second has more ARPs than a switch allows.
func TestAnnouncementsPassARPInspection(t *testing.T) {
	PaceARPs()
	defer hostARPs.Store(nil)
	const start, allowed = int64(3600e9), 15
	var vms []*Proxy
	for i := range 30 {
		p := bareProxy(roleUnprotected)
		p.opt.MAC = net.HardwareAddr{0x52, 0x54, 0, 0, 0, byte(i)}
		vms = append(vms, p)
	}
	var arps []int64
	firstARP := map[*Proxy]int64{}
	for now := start; now < start+12e9; now += housekeepingEvery {
		for i, p := range vms {
			if p.nowMono = now; now == start {
				p.announceAddresses()
			} else {
				p.repeatAnnouncement()
			}
			port := p.upTX.tx.(*sink)
			if now == start && len(port.frames) == 0 {
				t.Errorf("VM %d is not announced at once", i)
			}
			for _, f := range port.frames {
				if binary.BigEndian.Uint16(f[frame.VnetLen+12:]) == frame.EtherARP {
					arps, firstARP[p] = append(arps, now), cmp.Or(firstARP[p], now)
				}
			}
			port.frames = nil
		}
	}
	for i := allowed; i < len(arps); i++ {
		if arps[i]-arps[i-allowed] <= 1e9 {
			t.Fatalf("more than %d ARPs in the second before %d ms", allowed, (arps[i]-start)/1e6)
		}
	}
	for i, p := range vms {
		if at := firstARP[p]; at == 0 || at > start+3e9 {
			t.Errorf("VM %d has had no ARP after 3 s", i)
		}
	}
}
