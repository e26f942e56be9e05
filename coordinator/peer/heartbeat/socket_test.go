package heartbeat

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// TestSocketKeepsItsPriority: a socket of IPv6 may carry IPv4 too.
func TestSocketKeepsItsPriority(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		so := socket{local: netip.MustParseAddrPort("127.0.0.1:0"), v6: v6}
		must.OK(t, so.open())
		defer unix.Close(so.fd)
		priority, _ := unix.GetsockoptInt(so.fd, unix.SOL_SOCKET, unix.SO_PRIORITY)
		class, _ := unix.GetsockoptInt(so.fd, unix.IPPROTO_IP, unix.IP_TOS)
		if priority != 6 || class != 48<<2 {
			t.Errorf("IPv6 %t: priority %d, class %#x", v6, priority, class)
		}
	}
}
