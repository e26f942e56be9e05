package netconn

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// FreeBind lets a socket be bound to an address that this host does not have now (ip(7),
// IP_FREEBIND). Hosts take the address from an interface without a carrier, as that of a cable to a
// host that is switched off.
func FreeBind(fd int, v6 bool) error {
	level, option := unix.IPPROTO_IP, unix.IP_FREEBIND
	if v6 {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_FREEBIND
	}
	return os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, level, option, 1))
}

// Listen is net.Listen for TCP with FreeBind.
func Listen(addr string) (net.Listener, error) {
	free := net.ListenConfig{Control: func(network, _ string, c syscall.RawConn) error {
		var err error
		cerr := c.Control(func(fd uintptr) { err = FreeBind(int(fd), strings.HasSuffix(network, "6")) })
		return errors.Join(cerr, err)
	}}
	return free.Listen(context.Background(), "tcp", addr)
}

// IsHere reports whether this host has an IP address now, or any if it is the unspecified one.
func IsHere(ip net.IP) bool {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip})
	if err != nil {
		return !errors.Is(err, unix.EADDRNOTAVAIL)
	}
	c.Close()
	return true
}
