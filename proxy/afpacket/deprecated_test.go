package afpacket_test

import (
	"testing"

	"colod/internal/test/netnstest"
	"colod/proxy/afpacket"
)

func TestDeprecatedProbeAndIfindex(t *testing.T) {
	ns := netnstest.New(t, "probe")
	ns.Must(afpacket.Probe)
	const loopback = 1 // LOOPBACK_IFINDEX of the kernel
	rx, tx := openRX(t, ns, "lo", afpacket.Options{}), openTX(t, ns, "lo")
	if rx.Ifindex() != loopback || tx.Ifindex() != loopback {
		t.Errorf("the loopback device has the indexes %d and %d", rx.Ifindex(), tx.Ifindex())
	}
}
