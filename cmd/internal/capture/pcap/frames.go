package pcap

import (
	"net"
	"net/netip"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"

	"colod/compare"
	"colod/internal/frame"
)

// This file builds TCP frames from the bytes of a captured connection, so that run.go can give them
// to the engine of package compare. The peer is the connection's other end, usually a client.

// firstSeq is the sequence number of both sides' SYN.
const firstSeq = 1000

var (
	vmMAC   = net.HardwareAddr{0x02, 0, 0, 0, 0, 1}
	peerMAC = net.HardwareAddr{0x02, 0, 0, 0, 0, 2}
)

// maker makes the frames of one connection, as both machines would send and receive them with the
// same client.
type maker struct {
	vm, peer netip.AddrPort
	out      gopacket.SerializeBuffer
}

// segment makes a frame that the VM sends, or one that it receives; at and ack are places in the
// two streams.
func (m *maker) segment(fromVM bool, at, ack int, flags uint8, data []byte) []byte {
	src, dst, srcMAC, dstMAC := m.peer, m.vm, peerMAC, vmMAC
	if fromVM {
		src, dst, srcMAC, dstMAC = dst, src, dstMAC, srcMAC
	}
	tcp := &layers.TCP{SrcPort: layers.TCPPort(src.Port()), DstPort: layers.TCPPort(dst.Port()), Window: 65535,
		Seq: firstSeq + uint32(at), Ack: firstSeq + uint32(ack),
		SYN: flags&frame.SYN != 0, ACK: flags&frame.ACK != 0, FIN: flags&frame.FIN != 0, RST: flags&frame.RST != 0, PSH: len(data) > 0}
	if !tcp.SYN {
		tcp.Seq++
	}
	if tcp.ACK {
		tcp.Ack++
	} else {
		tcp.Ack = 0
	}
	eth := &layers.Ethernet{SrcMAC: srcMAC, DstMAC: dstMAC}
	var ip gopacket.SerializableLayer
	if src.Addr().Is4() {
		v4 := &layers.IPv4{Version: 4, TTL: 64, Protocol: layers.IPProtocolTCP, Flags: layers.IPv4DontFragment, SrcIP: src.Addr().AsSlice(),
			DstIP: dst.Addr().AsSlice()}
		eth.EthernetType, ip = layers.EthernetTypeIPv4, v4
		_ = tcp.SetNetworkLayerForChecksum(v4)
	} else {
		v6 := &layers.IPv6{Version: 6, HopLimit: 64, NextHeader: layers.IPProtocolTCP, SrcIP: src.Addr().AsSlice(), DstIP: dst.Addr().AsSlice()}
		eth.EthernetType, ip = layers.EthernetTypeIPv6, v6
		_ = tcp.SetNetworkLayerForChecksum(v6)
	}
	if err := gopacket.SerializeLayers(m.out, gopacket.SerializeOptions{FixLengths: true, ComputeChecksums: true}, eth, ip, tcp, gopacket.Payload(data)); err != nil {
		panic(err) // made of valid parts only
	}
	return append(make([]byte, frame.VnetLen, frame.VnetLen+len(m.out.Bytes())), m.out.Bytes()...)
}

// framed makes what the engine takes.
func framed(buf []byte, now int64) *compare.Frame {
	f := &compare.Frame{Buf: buf, KTime: now}
	frame.Parse(buf, &f.P)
	return f
}
