package line

import (
	"slices"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
)

// This file keeps TCP connections in their recovery from loss, for tests. The emulated link drops
// one segment of each connection, and all retransmissions of that segment. The gap is called a
// hole. The link's two ends are called near and far (line.go), and the lab's client is at the near
// end.

// holes has the missing byte of each TCP connection, by the port of its near end. See
// Settings.Holes.
type holes map[uint16]*hole

type hole struct {
	from  int // the end that sends the byte
	seq   uint32
	drops int
}

// swallow reports whether a frame from an end carries its connection's missing byte. A connection
// without a hole gets one with its next data.
func (h holes) swallow(from int, data []byte) bool {
	tcp, ok := gopacket.NewPacket(data, layers.LayerTypeEthernet, gopacket.NoCopy).TransportLayer().(*layers.TCP)
	if !ok {
		return false
	}
	port := uint16(tcp.SrcPort)
	if from != near {
		port = uint16(tcp.DstPort)
	}
	if h[port] == nil && len(tcp.Payload) > 0 {
		h[port] = &hole{from: from, seq: tcp.Seq}
	}
	switch missing := h[port]; {
	case missing == nil:
	case missing.from == from && missing.seq-tcp.Seq < uint32(len(tcp.Payload)):
		missing.drops++
		return true
	case missing.from != from && tcp.ACK && int32(tcp.Ack-missing.seq) > 0:
		delete(h, port) // the segment was a retransmission of what the receiver already had
	}
	return false
}

func (h holes) listRecovering() (ports []uint16) {
	for port, missing := range h {
		if missing.drops > 1 {
			ports = append(ports, port)
		}
	}
	slices.Sort(ports)
	return ports
}
