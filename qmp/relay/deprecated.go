package relay

import (
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/checkpoint/differ"
)

// Total returns the duration of the whole checkpoint.
//
// Deprecated: Add Stop, Transfer and Load.
func (c Checkpoint) Total() time.Duration { return c.Stop + c.Transfer + c.Load }

// Coded reports whether the other node's relay sends differences on conn. It waits up to limit for
// the first byte and leaves it unread.
//
// Deprecated: The secondary's relay detects the format itself.
func Coded(conn *net.TCPConn, limit time.Duration) (bool, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false, err
	}
	if err := conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return false, err
	}
	first := make([]byte, 1)
	n, err := spliceOnce(raw.Read, func(fd int) (int64, error) {
		n, _, err := unix.Recvfrom(fd, first, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return int64(n), err
	})
	if err == nil && n == 0 {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return false, fmt.Errorf("read the first byte of the VM's state: %w", err)
	}
	return first[0] == differ.Magic[0], conn.SetReadDeadline(time.Time{})
}
