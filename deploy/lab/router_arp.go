package lab

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
)

// This file reads ARP frames for the lab's router (router_run.go), which learns from them the
// address of a user's own VM, and the gateway that this VM expects.

// arpFrame is the length of Ethernet header and ARP packet (RFC 826).
const arpFrame = 14 + 28

// findAddresses reads an ARP frame of the VM: the address that it has, and the one that it looks
// for. Either may be invalid.
func findAddresses(frame []byte, mac net.HardwareAddr) (own, wanted netip.Addr) {
	if len(frame) < arpFrame || binary.BigEndian.Uint16(frame[12:]) != 0x0806 || !bytes.Equal(frame[6:12], mac) {
		return own, wanted
	}
	p := frame[14:]
	if !bytes.Equal(p[:6], []byte{0, 1, 8, 0, 6, 4}) || !bytes.Equal(p[8:14], mac) {
		return own, wanted
	}
	sender, target := netip.AddrFrom4([4]byte(p[14:18])), netip.AddrFrom4([4]byte(p[24:28]))
	isRequest := binary.BigEndian.Uint16(p[6:]) == 1
	switch {
	case sender.IsUnspecified(): // it asks whether somebody has the address that it is about to take (RFC 5227)
		return own, wanted
	case isRequest && target != sender:
		return sender, target
	}
	return sender, wanted
}
