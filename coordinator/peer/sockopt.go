package peer

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// This file sets the timeouts of TCP connections between hosts. A connection's class (preamble.go)
// is its purpose: ClassCtl carries control messages, and ClassNet the data path's traffic.

// Keepalive and TCP_USER_TIMEOUT (tcp(7)) end connections to a vanished host
// that nobody else ends, such as a state relay that only receives.
const (
	keepIdle     = 5 * time.Second
	keepInterval = 2 * time.Second
	keepCount    = 5
	userTimeout  = 15 * time.Second

	// slowTimeout is for bulk connections. Linux also counts the time in which the receiver reads
	// nothing, although its host answers. QEMU reads nothing while it loads a checkpoint, and the
	// receiver of a backup reads nothing while its disk is busy. Heartbeats detect a lost host long
	// before.
	slowTimeout = 10 * time.Minute
)

func setUserTimeout(t *net.TCPConn, c Class) {
	limit := slowTimeout
	if c == ClassCtl || c == ClassNet { // colod itself reads them
		limit = userTimeout
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return // closed already; the next use says so
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit/time.Millisecond))
	})
}
