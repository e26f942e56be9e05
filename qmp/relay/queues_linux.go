package relay

import (
	"net"

	"golang.org/x/sys/unix"

	"colod/internal/sys/netconn"
)

// This file keeps the kernel's queues of the relay's TCP connection short. The VM is paused at the
// end of the first copy of its memory, and stays paused until those queues are empty.

// mostUnsent is how much may wait in a TCP socket for its turn on the network: 4 ms at 1 Gbit/s.
// Linux would let that grow to 4 MiB.
const mostUnsent = 512 << 10

// limitUnsent keeps the queue of a TCP connection short, so that QEMU does not count bytes as sent
// that a paused VM would still wait for.
func limitUnsent(c net.Conn) {
	if t, ok := netconn.Bottom(c).(*net.TCPConn); ok {
		if raw, err := t.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, mostUnsent)
			})
		}
	}
}

const (
	// The secondary's QEMU may be slower than the network in the first copy. Linux would then queue
	// up to 32 MiB for it, and the paused VM would wait for those bytes at the end. So the window
	// is only what keeps windowRate busy, in bytes per second, and at least leastWindow.
	leastWindow = 256 << 10
	windowRate  = 1250e6
	// checkpointWindow is the window afterwards.
	checkpointWindow = 8 << 20
)

// limitUnread makes the receive window of a TCP connection small, until widen is called. Without
// CAP_NET_ADMIN it does nothing, because the window could not be made large again.
func limitUnread(c net.Conn) (widen func()) {
	t, ok := netconn.Bottom(c).(*net.TCPConn)
	if !ok {
		return func() {}
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return func() {}
	}
	setWindow := func(least int) {
		_ = raw.Control(func(fd uintptr) {
			size := least
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				size = max(size, int(min(float64(info.Min_rtt)/1e6*windowRate, 4*checkpointWindow)))
			}
			if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size) == nil {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, size)
			}
		})
	}
	setWindow(leastWindow)
	return func() { setWindow(checkpointWindow) }
}
