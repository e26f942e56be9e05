package frame

import "encoding/binary"

// This file builds frames that colod sends in a VM's name: TCP acknowledgements without data, and
// announcements of the VM's address.

// Template makes pure acknowledgements of one TCP flow from the Ethernet and IP headers of one of
// its frames. The zero Template is empty.
type Template struct {
	n    int
	p    Parsed
	head [MaxHead]byte
}

// Known says that Learn has seen a frame.
func (t *Template) Known() bool { return t.n > 0 }

// Forget makes t empty.
func (t *Template) Forget() { t.n = 0 }

// Learn takes the headers of the TCP frame buf below TCP.
func (t *Template) Learn(buf []byte, p *Parsed) {
	if p.L4+60 > MaxHead {
		return // too long for every possible option list: such a flow gets no made acknowledgement
	}
	t.n = copy(t.head[:], buf[:p.L4])
	t.p = *p
}

// Pure is what a made acknowledgement says.
type Pure struct {
	Seq, Ack Num
	Window   uint16
	HasTS    bool
	TSVal    uint32
	TSEcr    uint32
	NSACK    int // of SACK; at most 3 with timestamps, 4 without
	SACK     [4][2]Num
}

// Make writes a whole frame, virtio-net header first, with a partial checksum to dst, and returns
// its length; 0 when t is empty. dst needs MaxHead bytes.
func (t *Template) Make(dst []byte, a *Pure) int {
	if t.n == 0 {
		return 0
	}
	p := &t.p
	copy(dst, t.head[:t.n])
	clear(dst[:VnetLen])
	h := dst[t.n:]
	binary.BigEndian.PutUint16(h, p.SrcPort)
	binary.BigEndian.PutUint16(h[2:], p.DstPort)
	binary.BigEndian.PutUint32(h[4:], uint32(a.Seq))
	binary.BigEndian.PutUint32(h[8:], uint32(a.Ack))
	h[13] = ACK
	binary.BigEndian.PutUint16(h[14:], a.Window)
	binary.BigEndian.PutUint32(h[16:], 0)
	o := 20
	if a.HasTS {
		binary.BigEndian.PutUint32(h[o:], 0x0101080a)
		binary.BigEndian.PutUint32(h[o+4:], a.TSVal)
		binary.BigEndian.PutUint32(h[o+8:], a.TSEcr)
		o += 12
	}
	blocks := min(a.NSACK, 4)
	if a.HasTS {
		blocks = min(blocks, 3)
	}
	if blocks > 0 {
		binary.BigEndian.PutUint32(h[o:], 0x01010500|uint32(2+8*blocks))
		o += 4
		for _, b := range a.SACK[:blocks] {
			binary.BigEndian.PutUint32(h[o:], uint32(b[0]))
			binary.BigEndian.PutUint32(h[o+4:], uint32(b[1]))
			o += 8
		}
	}
	h[12] = byte(o/4) << 4
	l3 := dst[p.L3:]
	if p.IPv6 {
		l3[1] &^= 0x30 // ECN: a pure acknowledgement is not ECN-capable (RFC 3168 section 6.1.4)
		binary.BigEndian.PutUint16(l3[4:], uint16(t.n-p.L3-ip6Len+o))
	} else {
		l3[1] &^= 0x03
		binary.BigEndian.PutUint16(l3[2:], uint16(t.n-p.L3+o))
		binary.BigEndian.PutUint16(l3[4:], 0)
		binary.BigEndian.PutUint16(l3[10:], 0)
		binary.BigEndian.PutUint16(l3[10:], ^fold(sum(l3[:p.L4-p.L3])))
	}
	dst[vnetFlags] = vnetNeedsCsum
	binary.LittleEndian.PutUint16(dst[vnetCsumStart:], uint16(p.L4-VnetLen))
	binary.LittleEndian.PutUint16(dst[vnetCsumOffset:], 16)
	binary.BigEndian.PutUint16(h[16:], fold(p.pseudo(ProtoTCP, o)))
	return t.n + o
}

// GratuitousARP is the ARP announcement (RFC 5227 section 2.3) that ip is at mac: a broadcast
// request for the sender's own address, behind an empty virtio-net header. mac has 6 bytes.
func GratuitousARP(mac []byte, ip [4]byte) []byte { return arpFrame(mac, ip, 1) }

func arpFrame(mac []byte, ip [4]byte, op byte) []byte {
	b := make([]byte, VnetLen+60)
	e := b[VnetLen:]
	copy(e, "\xff\xff\xff\xff\xff\xff")
	copy(e[6:12], mac)
	a := e[etherLen:]
	binary.BigEndian.PutUint16(e[12:], EtherARP)
	copy(a, []byte{0, 1, 8, 0, 6, 4, 0, op})
	copy(a[8:14], mac)
	copy(a[14:], ip[:])
	copy(a[24:], ip[:])
	return b
}

// ReverseARP is a broadcast reverse ARP request (RFC 903) of mac for its own address, behind an
// empty virtio-net header. It tells switches where mac is without naming an IP address. mac has 6
// bytes.
func ReverseARP(mac []byte) []byte {
	b := arpFrame(mac, [4]byte{}, 3)
	e := b[VnetLen:]
	binary.BigEndian.PutUint16(e[12:], EtherRARP)
	copy(e[etherLen+18:etherLen+24], mac)
	return b
}
