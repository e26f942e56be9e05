package pcap

import (
	"encoding/binary"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
)

func init() {
	// Before IEEE 802.1ad gave a number to the outer one of two VLAN tags, switches used this one.
	layers.EthernetTypeMetadata[0x9100] = layers.EthernetTypeMetadata[layers.EthernetTypeQinQ]
}

// Packets of tcpdump -i any have a header that gopacket does not know: the protocol, and 18 bytes
// of which nothing is needed. Its number is 276. gopacket's have 8 bits, and no other number ends
// on these.
const (
	sll2     = layers.LinkType(276 & 0xff)
	sll2Size = 20
)

// take is the packet behind its first header, and what takes it apart.
func take(data []byte, lt layers.LinkType) (gopacket.Decoder, []byte) {
	if lt == sll2 && len(data) >= sll2Size {
		return layers.EthernetType(binary.BigEndian.Uint16(data)), data[sll2Size:]
	}
	return lt, data
}

// way is one direction of a connection.
type way struct{ network, transport gopacket.Flow }

// first is where sequence numbers begin for the assembler. It loses a byte where they start again
// from 0, and so many captured ones do not get there.
const first = 1 << 31

// numbers has the sequence numbers of each way begin at first.
type numbers map[way]uint32

func (n numbers) shift(network gopacket.Flow, tcp *layers.TCP) {
	own := way{network, tcp.TransportFlow()}
	if _, known := n[own]; !known || tcp.SYN {
		n[own] = tcp.Seq - first
	}
	tcp.Seq -= n[own]
	if !tcp.ACK {
		return
	}
	other := way{network.Reverse(), own.transport.Reverse()}
	if _, known := n[other]; !known {
		n[other] = tcp.Ack - first
	}
	tcp.Ack -= n[other]
}
