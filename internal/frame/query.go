package frame

import "encoding/binary"

// This file builds the queries that make a VM report its multicast groups. As in the RFCs, a host
// here is any machine that receives such a query, and a querier is one that sends it.

// querier is the MAC address that the queries below come from: a locally administered one that
// nobody has.
const querier = "\x02colod"

// A host answers a general query within a tenth of a second. The other values are the usual ones
// (RFC 3376 section 8): a host goes by them until the next query.
const (
	robustness    = 2
	queryInterval = 125 // s
)

// GroupQuery is an IGMPv3 general query (RFC 3376 section 4.1) behind an empty virtio-net header:
// its receiver reports the multicast groups that it listens to. Sent from 0.0.0.0, it takes no
// querier's place (RFC 4541 section 2.1.1).
func GroupQuery() []byte {
	const ihl, igmp = 24, 12
	b := make([]byte, VnetLen+60)
	e := b[VnetLen:]
	copy(e, "\x01\x00\x5e\x00\x00\x01"+querier)
	binary.BigEndian.PutUint16(e[12:], EtherIPv4)
	h := e[etherLen:]
	copy(h, []byte{0x46, 0xc0, 0, ihl + igmp, 0, 0, 0x40, 0, 1, ProtoIGMP})
	copy(h[16:], []byte{224, 0, 0, 1, 0x94, 4, 0, 0}) // router alert
	binary.BigEndian.PutUint16(h[10:], ^fold(sum(h[:ihl])))
	m := h[ihl : ihl+igmp]
	m[0], m[1], m[8], m[9] = 0x11, 1, robustness, queryInterval
	binary.BigEndian.PutUint16(m[2:], ^fold(sum(m)))
	return b
}

// GroupQuery6 is the same for IPv6: an MLDv2 general query (RFC 3810 section 5.1). Hosts take it
// only from a link-local address. That of this one is the highest, so that every real querier stays
// what it is: the lowest counts.
func GroupQuery6() []byte {
	const alert, mld = 8, 28
	b := make([]byte, VnetLen+etherLen+ip6Len+alert+mld)
	e := b[VnetLen:]
	copy(e, "\x33\x33\x00\x00\x00\x01"+querier)
	binary.BigEndian.PutUint16(e[12:], EtherIPv6)
	h := e[etherLen:]
	h[0], h[5], h[7] = 0x60, alert+mld, 1
	copy(h[8:24], "\xfe\x80\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff")
	copy(h[24:40], "\xff\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01")
	copy(h[ip6Len:], []byte{ProtoICMPv6, 0, 5, 2, 0, 0, 1, 0}) // hop-by-hop: router alert
	m := h[ip6Len+alert:]
	m[0], m[5], m[24], m[25] = 130, 100, robustness, queryInterval
	binary.BigEndian.PutUint16(m[2:], ^fold(uint64(ProtoICMPv6)+mld+sum(h[8:40])+sum(m)))
	return b
}
