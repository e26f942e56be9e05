package netconn

import (
	"net"
	"testing"

	"colod/internal/test/must"
)

// TestListenOnAbsentAddress: an address that this host does not have (RFC 5737, RFC 3849) can be
// listened on.
func TestListenOnAbsentAddress(t *testing.T) {
	for _, ip := range []string{"192.0.2.77", "2001:db8::77"} {
		l, err := Listen(net.JoinHostPort(ip, "0"))
		must.OK(t, err)
		l.Close()
		if IsHere(net.ParseIP(ip)) {
			t.Errorf("%s is said to be here", ip)
		}
	}
	for _, ip := range []string{"127.0.0.1", "127.1.2.3", "0.0.0.0", "::"} {
		if !IsHere(net.ParseIP(ip)) {
			t.Errorf("%s is said to be absent", ip)
		}
	}
}
