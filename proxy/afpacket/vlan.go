package afpacket

import "encoding/binary"

// The layout of the 10-byte struct virtio_net_hdr (virtio specification 1.2, section 5.1.6).
const (
	vnetFlags     = 0
	vnetGSOType   = 1
	vnetHdrLen    = 2
	vnetCsumStart = 6

	vnetNeedsCsum = 1

	tagAt = VnetLen + 12 // after the two MAC addresses
)

// InsertTag inserts a VLAN tag (tag protocol identifier << 16 | tag control information) into the
// frame buf[:n], and adjusts the offsets in its virtio-net header. It returns the new length. It
// changes nothing if buf has no room for 4 more bytes, or if the frame is too short for Ethernet.
func InsertTag(buf []byte, n int, vlan uint32) int {
	if n < tagAt+2 || n+TagLen > len(buf) {
		return n
	}
	copy(buf[tagAt+TagLen:n+TagLen], buf[tagAt:n])
	binary.BigEndian.PutUint32(buf[tagAt:], vlan)
	if buf[vnetFlags]&vnetNeedsCsum != 0 {
		at := buf[vnetCsumStart : vnetCsumStart+2]
		binary.LittleEndian.PutUint16(at, binary.LittleEndian.Uint16(at)+TagLen)
	}
	if buf[vnetGSOType] != 0 {
		at := buf[vnetHdrLen : vnetHdrLen+2]
		if l := binary.LittleEndian.Uint16(at); l <= 0xffff-TagLen {
			binary.LittleEndian.PutUint16(at, l+TagLen)
		}
	}
	return n + TagLen
}
