package coordinator

import (
	"net"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestStartWithoutAddress: both hosts were off, and only one is back. Its end of the cable between
// them has no address, because the other end is dead. The host runs the VM anyway, and says what is
// missing.
func TestStartWithoutAddress(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	_, port, err := net.SplitHostPort(p.Addr["a"])
	must.OK(t, err)
	p.Addr["a"] = net.JoinHostPort("192.0.2.77", port) // RFC 5737
	a := p.start("a")
	p.awaitState("a", "solo", "speaker")
	if err := a.daemon.checkListen(t.Context()); err == nil || !strings.Contains(err.Error(), "does not have the address 192.0.2.77") {
		t.Errorf("the supervision says %v", err)
	}
}
