package pcap

import (
	"encoding/binary"
	"net/netip"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
)

// ends are the two ends of a connection, the lower one first.
type ends [2]netip.AddrPort

// use is the newest connection between two ends.
type use struct {
	number uint64
	syn    bool
	isn    uint32 // sequence number of its SYN
}

// uses tells connections apart that follow each other between the same ends: load generators and
// health checks take a port again. gopacket's assembler, which puts TCP segments in order, takes
// all that has the same addresses for one connection.
type uses map[ends]use

// flow names the connection of a segment for the assembler. packet is the segment's number in the
// capture.
func (u uses) flow(src, dst netip.AddrPort, tcp *layers.TCP, packet int) gopacket.Flow {
	both, from, to := ends{src, dst}, byte(0), byte(1)
	if dst.Compare(src) < 0 {
		both, from, to = ends{dst, src}, to, from
	}
	now := u[both]
	if opens := tcp.SYN && !tcp.ACK; now.number == 0 || opens && (!now.syn || now.isn != tcp.Seq) {
		now = use{uint64(packet), opens, tcp.Seq}
		u[both] = now
	}
	var name [9]byte
	binary.BigEndian.PutUint64(name[:], now.number)
	other := name
	name[8], other[8] = from, to
	return gopacket.NewFlow(layers.EndpointIPv6, name[:], other[:])
}
