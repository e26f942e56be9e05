package proxy

import (
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestTimeServersAnswer: an answer of a time server is for the primary alone. The secondary would
// refuse it with an ICMP error, which is a difference.
func TestTimeServersAnswer(t *testing.T) {
	p := bareProxy(rolePrimary)
	p.pri.epoch = 1
	for _, c := range []struct {
		first    byte
		mirrored uint64
	}{{0x24, 0}, {0, 1}} {
		payload := make([]byte, 48)
		payload[0] = c.first
		buf := frametest.UDP(frametest.Link{}, frametest.A("198.51.100.1:123"), frametest.A("192.0.2.10:40000"), payload, false)
		var pd frame.Parsed
		frame.Parse(buf, &pd)
		p.pri.mirrorInput(p, 1, buf, &pd)
		if p.stats.Mirrored != c.mirrored {
			t.Errorf("a datagram that begins with %#x: %d mirrored, want %d", c.first, p.stats.Mirrored, c.mirrored)
		}
	}
}
