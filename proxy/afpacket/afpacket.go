// Package afpacket reads and writes whole Ethernet frames of one network device, each with the
// 10-byte virtio-net header in front, through Linux packet sockets (packet(7)).
//
// It preserves what the kernel knows about a frame. A segment of 64 KiB stays one frame, and a
// partial checksum stays partial. A VLAN tag that the kernel has stripped is put back. The kernel's
// timestamp and the direction are reported. The package does not parse, checksum or segment frames.
//
// An [RX] or a [TX] belongs to one goroutine and has no lock. Recv and Send never block and never
// allocate. To wait, use poll(2) on FD.
//
// Frames do not disappear silently. Those that the kernel drops for lack of room are counted
// ([Meta].Lost, [RX.Drops]), and those that it refuses to send are listed ([TX.Refused]). The
// exception is a received frame that no virtio-net header can describe, which Recv skips.
package afpacket

import (
	"errors"
	"fmt"
)

const (
	// VnetLen is the length in bytes of the virtio-net header (legacy layout, little endian) in
	// front of every frame.
	VnetLen = 10
	// TagLen is the length in bytes of an 802.1Q or 802.1ad tag.
	TagLen = 4
	// BufSize is the least size in bytes of a receive buffer that fits every frame: an IP packet of
	// 64 KiB, the Ethernet header, two tags and the virtio-net header, rounded up. A device with
	// gso_max_size over 65,536 (BIG TCP) can have larger frames, which arrive with Meta.Truncated
	// set.
	BufSize = 66048
	// MaxBatch is the most frames that Recv or Send handles in one system call. At 64, the system
	// call costs less than 2 % of copying that many 1,500-byte frames.
	MaxBatch = 64
)

// Meta is the kernel's information about one received frame.
type Meta struct {
	// Len is the number of bytes in the buffer: the virtio-net header and the frame, including a
	// restored tag.
	Len int
	// KTime is the kernel's timestamp, in nanoseconds of CLOCK_REALTIME. It is never 0.
	KTime int64
	// VLAN is the restored tag: tag protocol identifier << 16 | tag control information. It is 0 if
	// the kernel had not stripped one, although the frame may still contain a tag.
	VLAN uint32
	// Lost is the number of frames, modulo 2^32, that this socket has dropped for lack of room
	// before this frame. An increase from one frame to the next shows where frames are missing.
	Lost uint32
	// Outgoing is true for a frame that the host sends out of the device, and false for one that it
	// receives from the device.
	Outgoing bool
	// Truncated is true if the frame did not fit the buffer, which then holds its first Len bytes.
	Truncated bool
}

// Msg is a frame to send: A followed by B, together the virtio-net header and the Ethernet frame.
// Either may be empty. The caller may change the bytes as soon as Send has returned.
type Msg struct {
	A, B []byte
}

// Options configures a receiving socket. The zero value is valid.
type Options struct {
	// IgnoreOutgoing omits the frames that the host sends out of the device.
	IgnoreOutgoing bool
	// RcvBuf is the socket's receive buffer in bytes, as the kernel counts them: each frame with
	// all the memory that it occupies. 0 means DefaultBuf. It must exceed the sum of the senders'
	// windows, or bursts are lost.
	RcvBuf int
}

// DefaultBuf is the default size in bytes of a socket's buffer in the kernel. It fits ten flows
// with full windows of 6 MiB (the third number of net.ipv4.tcp_rmem).
const DefaultBuf = 64 << 20

var (
	// ErrDown means that the device is administratively down. The socket works again once the
	// device is up.
	ErrDown = errors.New("the device is down")
	// ErrGone means that the device does not exist, or was deleted. A new device with the same name
	// needs a new socket.
	ErrGone = errors.New("the device does not exist")
)

// Error is a failed operation on a device. It unwraps to the system call's errno and, where they
// apply, to ErrDown or ErrGone.
type Error struct {
	Op     string // what was attempted, such as "receive from"
	Device string // the device's name
	Err    error  // the cause
}

func (e *Error) Error() string { return fmt.Sprintf("%s %s: %v", e.Op, e.Device, e.Err) }
func (e *Error) Unwrap() error { return e.Err }
