package pcap

import (
	"encoding/binary"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
)

// This file prepares captured packets for gopacket's assembler, which puts TCP segments in order.
// It finds the decoder for each link type, and shifts the sequence numbers.

func init() {
	// Before IEEE 802.1ad gave a number to the outer one of two VLAN tags, switches used this one.
	layers.EthernetTypeMetadata[0x9100] = layers.EthernetTypeMetadata[layers.EthernetTypeQinQ]
}

// Packets of tcpdump -i any have a header that gopacket does not know: the protocol, and 18 bytes
// of which nothing is needed. Its number is 276. gopacket's link types have only 8 bits, and no
// other link type has the same low 8 bits.
const (
	sll2     = layers.LinkType(276 & 0xff)
	sll2Size = 20
)

// nflog is the link type of tcpdump -i nflog.
const nflog = layers.LinkType(239)

// take returns the decoder for a packet, and the bytes to give it. The decoder is nil for a link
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

// first is where sequence numbers begin for the assembler. The assembler loses a byte where the
// numbers wrap around to 0, and a connection that begins here ends before that.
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
