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

// nflog is the link type of tcpdump -i nflog.
const nflog = layers.LinkType(239)

// take is the packet behind its first header, and what takes it apart. That is nil for a link
// type that colod cannot read.
func take(data []byte, lt layers.LinkType) (gopacket.Decoder, []byte) {
	switch {
	case lt == sll2 && len(data) >= sll2Size:
		return layers.EthernetType(binary.BigEndian.Uint16(data)), data[sll2Size:]
	case lt == layers.LinkTypeIPv4, lt == layers.LinkTypeIPv6:
		return layers.LinkTypeRaw, data
	case lt == nflog:
		return layers.LinkTypeRaw, findLoggedPacket(data)
	case lt != sll2 && lt.String() == unknownLink.String():
		return nil, nil
	}
	return lt, data
}

// unknownLink is a link type for private use. gopacket has one name for all that it does not know.
const unknownLink = layers.LinkType(147)

// findLoggedPacket returns the IP packet in a message of NFLOG, or nil. After 4 bytes come
// attributes, each with its length and its type in the byte order of the capturing machine.
func findLoggedPacket(data []byte) []byte {
	const payload = 9 // NFULA_PAYLOAD
	for at := 4; at+4 <= len(data); {
		var order binary.ByteOrder = binary.LittleEndian
		if data[at+2] == 0 { // each type is from 1 to 255
			order = binary.BigEndian
		}
		size := max(int(order.Uint16(data[at:])), 4)
		if order.Uint16(data[at+2:]) == payload {
			return data[at+4 : min(at+size, len(data))]
		}
		at += (size + 3) &^ 3
	}
	return nil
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
