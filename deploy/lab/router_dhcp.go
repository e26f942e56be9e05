package lab

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
)

// This file is the DHCP server of the lab's router (router_run.go). It gives one fixed address to a
// user's own VM.

// A DHCP message (RFC 2131, section 2): a BOOTP header of fixed length, a cookie, then options.
const (
	dhcpHeader  = 236
	dhcpOptions = dhcpHeader + 4
	dhcpLeast   = 300 // bytes; relays and clients of BOOTP drop shorter ones

	bootRequest, bootReply = 1, 2
)

var dhcpCookie = []byte{99, 130, 83, 99}

// Types of messages, and options (RFC 2132).
const (
	discover = 1
	offer    = 2
	request  = 3
	ack      = 5
	nak      = 6
	inform   = 8

	optMask      = 1
	optRouter    = 3
	optRequested = 50
	optLease     = 51
	optType      = 53
	optServer    = 54
	optClientID  = 61
	optEnd       = 255
)

// dhcpLease is the network settings that a VM gets.
type dhcpLease struct {
	MAC    net.HardwareAddr // of the VM; nobody else is answered
	VM     netip.Prefix     // its address, with the length of the network
	Router netip.Addr
}

// Answer is the reply to a DHCP message, nil if it deserves none. The lease never ends, so that a
// VM does not renew it at a moment that each of its copies chooses by itself.
func (l *dhcpLease) Answer(msg []byte) []byte {
	if len(msg) < dhcpOptions || msg[0] != bootRequest || msg[1] != 1 || msg[2] != 6 || !bytes.Equal(msg[dhcpHeader:dhcpOptions], dhcpCookie) ||
		!bytes.Equal(msg[28:34], l.MAC) {
		return nil
	}
	asked := options(msg[dhcpOptions:])
	if len(asked[optType]) != 1 {
		return nil
	}
	own, vm := l.Router.AsSlice(), l.VM.Addr().AsSlice()
	if s, ok := asked[optServer]; ok && !bytes.Equal(s, own) {
		return nil // the VM has chosen another server
	}
	kind := byte(0)
	switch asked[optType][0] {
	case discover:
		kind = offer
	case inform:
		kind = ack
	case request:
		kind = ack
		want, ok := asked[optRequested]
		if !ok {
			want = msg[12:16] // it has the address, and renews it
		}
		if !bytes.Equal(want, vm) {
			kind = nak
		}
	default:
		return nil
	}
	out := make([]byte, dhcpOptions, dhcpLeast)
	copy(out, msg[:dhcpOptions])
	out[0], out[3] = bootReply, 0
	clear(out[8:10])          // secs
	clear(out[16:24])         // yiaddr, siaddr
	clear(out[44:dhcpHeader]) // names of server and file
	if kind != nak && asked[optType][0] != inform {
		copy(out[16:20], vm)
	}
	add := func(code byte, value ...byte) { out = append(append(out, code, byte(len(value))), value...) }
	add(optType, kind)
	add(optServer, own...)
	if id, ok := asked[optClientID]; ok { // RFC 6842
		add(optClientID, id...)
	}
	if kind != nak {
		if asked[optType][0] != inform {
			add(optLease, 255, 255, 255, 255)
		}
		add(optMask, binary.BigEndian.AppendUint32(nil, ^uint32(0)<<(32-l.VM.Bits()))...)
		add(optRouter, own...)
	}
	out = append(out, optEnd)
	if n := dhcpLeast - len(out); n > 0 {
		out = append(out, make([]byte, n)...)
	}
	return out
}

// options reads options up to the first that is cut off. Those that come in parts (RFC 3396) are
// none that matter here.
func options(b []byte) map[byte][]byte {
	all := map[byte][]byte{}
	for len(b) > 0 && b[0] != optEnd {
		if b[0] == 0 { // padding
			b = b[1:]
			continue
		}
		if len(b) < 2 || len(b) < 2+int(b[1]) {
			break
		}
		all[b[0]] = b[2 : 2+int(b[1])]
		b = b[2+int(b[1]):]
	}
	return all
}
