package lab

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"testing"
)

var (
	routedVM = net.HardwareAddr{0x52, 0x54, 0, 1, 2, 3}
	lease    = dhcpLease{MAC: routedVM, VM: netip.MustParsePrefix("192.0.2.10/24"), Router: netip.MustParseAddr("192.0.2.1")}
)

// message is a client's DHCP message, written from RFC 2131 and independently of the server.
func message(kind byte, mac net.HardwareAddr, more ...byte) []byte {
	b := make([]byte, 240)
	b[0], b[1], b[2] = 1, 1, 6
	binary.BigEndian.PutUint32(b[4:], 0xcafe1234)
	copy(b[28:], mac)
	copy(b[236:], []byte{99, 130, 83, 99})
	return append(append(append(b, 53, 1, kind), more...), 255)
}

func TestAnswer(t *testing.T) {
	for _, c := range []struct {
		name    string
		msg     []byte
		kind    byte // 0: no answer
		address string
	}{
		{"discover", message(1, routedVM), 2, "192.0.2.10"},
		{"request", message(3, routedVM, 50, 4, 192, 0, 2, 10, 54, 4, 192, 0, 2, 1), 5, "192.0.2.10"},
		{"request of an address that it had elsewhere", message(3, routedVM, 50, 4, 10, 0, 0, 7), 6, "0.0.0.0"},
		{"request to another server", message(3, routedVM, 50, 4, 192, 0, 2, 10, 54, 4, 192, 0, 2, 2), 0, ""},
		{"inform", message(8, routedVM), 5, "0.0.0.0"},
		{"release", message(7, routedVM), 0, ""},
		{"somebody else", message(1, net.HardwareAddr{2, 0, 0, 0, 0, 1}), 0, ""},
		{"cut off", message(1, routedVM)[:239], 0, ""},
		{"an option that is cut off", append(message(1, routedVM)[:243], 50, 4, 1), 2, "192.0.2.10"},
	} {
		out := lease.Answer(c.msg)
		if c.kind == 0 {
			if out != nil {
				t.Errorf("%s: it is answered", c.name)
			}
			continue
		}
		if len(out) < 300 || out[0] != 2 || !bytes.Equal(out[4:8], c.msg[4:8]) || !bytes.Equal(out[28:34], routedVM) {
			t.Fatalf("%s: header % x", c.name, out)
		}
		opts := options(out[240:])
		if opts[53][0] != c.kind || net.IP(out[16:20]).String() != c.address || !net.IP(opts[54]).Equal(net.IP{192, 0, 2, 1}) {
			t.Errorf("%s: type %d, address %s, server %v", c.name, opts[53][0], net.IP(out[16:20]), opts[54])
		}
		if c.kind != 6 && (!net.IP(opts[1]).Equal(net.IP{255, 255, 255, 0}) || !net.IP(opts[3]).Equal(net.IP{192, 0, 2, 1})) {
			t.Errorf("%s: mask %v, router %v", c.name, opts[1], opts[3])
		}
	}
}

func arp(op byte, sender, target [4]byte) []byte {
	f := append(bytes.Repeat([]byte{255}, 6), routedVM...)
	f = append(f, 8, 6, 0, 1, 8, 0, 6, 4, 0, op)
	f = append(append(f, routedVM...), sender[:]...)
	return append(append(f, make([]byte, 6)...), target[:]...)
}

func TestHeard(t *testing.T) {
	own, gateway := [4]byte{10, 0, 0, 5}, [4]byte{10, 0, 0, 1}
	for _, c := range []struct {
		name        string
		frame       []byte
		own, wanted string
	}{
		{"it looks for its gateway", arp(1, own, gateway), "10.0.0.5", "10.0.0.1"},
		{"it answers", arp(2, own, gateway), "10.0.0.5", "invalid IP"},
		{"it announces itself", arp(1, own, own), "10.0.0.5", "invalid IP"},
		{"it asks whether its address is free", arp(1, [4]byte{}, own), "invalid IP", "invalid IP"},
		{"a short frame", arp(1, own, gateway)[:40], "invalid IP", "invalid IP"},
	} {
		o, w := findAddresses(c.frame, routedVM)
		if o.String() != c.own || w.String() != c.wanted {
			t.Errorf("%s: own %s, wanted %s", c.name, o, w)
		}
	}
	if o, _ := findAddresses(arp(1, own, gateway), net.HardwareAddr{2, 0, 0, 0, 0, 1}); o.IsValid() {
		t.Error("the frame of another host is taken for the guest's")
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add(message(1, routedVM))
	f.Add(message(3, routedVM, 50, 4, 192, 0, 2, 10))
	f.Fuzz(func(t *testing.T, msg []byte) {
		if out := lease.Answer(msg); out != nil && len(out) < 300 {
			t.Errorf("an answer of %d bytes", len(out))
		}
		findAddresses(msg, routedVM)
	})
}
