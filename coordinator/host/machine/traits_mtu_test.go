package machine

import (
	"testing"

	"colod/coordinator/config"
)

// TestJumboFramesOnlyOnRequest takes the loopback device for a bridge, because it has a large MTU.
func TestJumboFramesOnlyOnRequest(t *testing.T) {
	const mac = "52:54:00:12:34:56"
	for asked, want := range map[int]uint16{0: 0, 1400: 1400, 1500: 0, 9000: 9000} {
		if told := ChooseTraits(&config.Pair{Network: config.Network{Bridge: "lo", MAC: mac, MTU: asked}}).MTUs[mac]; told != want {
			t.Errorf("with network.mtu %d, the VM is told %d", asked, told)
		}
	}
}
