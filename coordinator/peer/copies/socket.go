package copies

import (
	"math"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A bulk stream carries a backup, or the copy of a VM to a new secondary. The Pacer (pacer.go)
// keeps its send buffer, the "window", small, so that checkpoints do not wait behind its data. This
// file has the system calls for that.

// socket is the sending side of a bulk stream's TCP connection. If the kernel refuses an option,
// the connection stays an ordinary stream.
type socket struct {
	raw           syscall.RawConn
	buffer, locks int // SO_SNDBUF and SO_BUF_LOCK before the pacer changed them

	acked    uint64        // bytes that the receiver had acknowledged at the last measure
	segment  int           // the size of a TCP segment, in bytes
	leastRTT time.Duration // the shortest round trip

	window int   // the send buffer that restrict has set, in bytes
	limit  int64 // the rate limit that restrict has set, in bytes per second; 0: none
}

// openSocket returns nil if c is not a TCP connection, or if its send buffer could not be returned
// to the kernel's automatic tuning later, as before Linux 5.14.
func openSocket(c net.Conn) *socket {
	tcp, is := c.(*net.TCPConn)
	if !is {
		return nil
	}
	raw, err := tcp.SyscallConn()
	s := &socket{raw: raw}
	if err != nil || raw.Control(func(fd uintptr) {
		s.buffer, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF)
		s.locks, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK)
	}) != nil || err != nil {
		return nil
	}
	s.measure()
	return s
}

// measure returns the bytes that were acknowledged since the last call, whether the sender keeps
// its window full, and whether the connection is still open.
func (s *socket) measure() (acked uint64, isFull, isOpen bool) {
	_ = s.raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if isOpen = err == nil; !isOpen {
			return
		}
		acked, s.acked, s.segment = info.Bytes_acked-s.acked, info.Bytes_acked, int(info.Snd_mss)
		s.leastRTT = time.Duration(min(info.Min_rtt, info.Rtt)) * time.Microsecond
		// The window counts as full if unsent and unacknowledged data take more than a third of it.
		isFull = int(info.Notsent_bytes)+int(info.Unacked)*s.segment > s.window/3
	})
	return acked, isFull, isOpen
}

// restrict sets the send buffer, and the rate limit in bytes per second (0: none). The buffer keeps
// room for eight segments, because a receiver delays its acknowledgement of a single one.
func (s *socket) restrict(window int, limit int64) {
	if window = max(window, 8*s.segment); window != s.window {
		s.window = window
		s.set(unix.SO_SNDBUFFORCE, window/2) // the kernel doubles it
	}
	if limit != s.limit {
		if s.limit = limit; limit == 0 || limit > math.MaxUint32 {
			limit = -1 // the kernel's value for no limit
		}
		s.set(unix.SO_MAX_PACING_RATE, int(limit))
	}
}

// restore lifts the rate limit, and returns the send buffer to the kernel's automatic tuning.
func (s *socket) restore() {
	s.restrict(max(s.buffer, s.window), 0)
	s.set(unix.SO_BUF_LOCK, s.locks)
}

func (s *socket) set(option, value int) {
	_ = s.raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, option, value) })
}
