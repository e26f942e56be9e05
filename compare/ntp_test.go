package compare

import (
	"testing"
	"time"

	"colod/internal/frame/frametest"
)

// TestTimeServers: the messages between the VM and a time server are not compared, whichever copies
// send them.
func TestTimeServers(t *testing.T) {
	vm, server := frametest.A("192.0.2.10:40000"), frametest.A("198.51.100.1:123")
	question := func(random byte) []byte {
		b := make([]byte, 48)
		b[0], b[47] = 0x23, random
		return frametest.UDP(frametest.Link{}, vm, server, b, false)
	}
	w := protected(t, Config{})
	w.primary(question(1))
	w.secondary(question(2))
	w.primary(question(3))
	for range 3 {
		w.secondary(question(4))
	}
	w.settle()
	w.tick(time.Minute)
	w.noDivergence()
	w.noLoans()
	if len(w.released) != 2 {
		t.Errorf("%d questions released, want the primary's 2", len(w.released))
	}
	w.primary(frametest.UDP(frametest.Link{}, vm, server, []byte("no NTP"), false))
	w.tick(time.Minute)
	if d := w.final(); d.Reason != ReasonSilenceSecondary {
		t.Errorf("another datagram to this port: %s", showDivergence(d))
	}
}
