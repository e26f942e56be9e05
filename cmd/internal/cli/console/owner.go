package console

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Every account of a host can connect to a port of the loopback address, and the VM's screen has no
// password. So colod asks the kernel which user owns the viewer's end of the connection.

// listCallers returns the IDs of the users who run this command: the process's own user, and the
// user who has called sudo. The tunnel of ssh -L belongs to the latter.
func listCallers() []uint32 {
	ids := []uint32{uint32(os.Geteuid())}
	if id, err := strconv.ParseUint(os.Getenv("SUDO_UID"), 10, 32); err == nil {
		ids = append(ids, uint32(id))
	}
	return ids
}

// checkViewer returns why a viewer may not see the screen, or nil.
func checkViewer(conn net.Conn, callers []uint32) error {
	from, isTCP := conn.RemoteAddr().(*net.TCPAddr)
	if !isTCP { // the mode of a unix socket has admitted the viewer
		return nil
	}
	// A viewer may also reach an IPv4 address through an IPv6 socket.
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		sockets, err := netlink.SocketDiagTCP(family)
		owner, isFound := findOwner(sockets, from, conn.LocalAddr().(*net.TCPAddr))
		switch {
		case isFound && slices.Contains(callers, owner):
			return nil
		case isFound:
			return fmt.Errorf("it belongs to the user with ID %d, and only the user who runs colod vnc may connect", owner)
		case err != nil:
			return fmt.Errorf("cannot find out its user: %w; use --unix instead of a port", err)
		}
	}
	return errors.New("no program of this host has its connection open")
}

// findOwner returns the user of the socket that is connected from one address to another. A socket
// that its program has closed does not count. It has no inode, and Linux may report root as its
// user (inet_twsk_diag_fill in net/ipv4/inet_diag.c), although the keys that it has sent still wait.
func findOwner(sockets []*netlink.Socket, from, to *net.TCPAddr) (user uint32, isFound bool) {
	for _, s := range sockets {
		isFrom := s.ID.Source.Equal(from.IP) && int(s.ID.SourcePort) == from.Port
		isTo := s.ID.Destination.Equal(to.IP) && int(s.ID.DestinationPort) == to.Port
		if isFrom && isTo && s.INode != 0 {
			return s.UID, true
		}
	}
	return 0, false
}
