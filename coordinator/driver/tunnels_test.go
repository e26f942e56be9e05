package driver

import "testing"

// TestTunnels: a VM's network card offers no segmentation of tunnels, except in the secondary of a
// primary that offers it. The guest may use that feature, and the primary's state would not fit
// otherwise.
func TestTunnels(t *testing.T) {
	for _, offers := range []bool{false, true} {
		p := newTestPair(t)
		p.start("a").awaitState("solo", "speaker")
		if p.QEMU("a").Tunnels() {
			t.Error("a guest that boots is offered segmentation of tunnels")
		}
		p.QEMU("a").OfferTunnels(offers)
		p.start("b").awaitState("protected", "secondary")
		if got := p.QEMU("b").Tunnels(); got != offers {
			t.Errorf("offered to the speaker's guest: %t, to its copy: %t", offers, got)
		}
	}
}
