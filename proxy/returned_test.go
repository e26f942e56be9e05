package proxy

import (
	"net/netip"
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestMirroredErrors: a router on the clients' side sends an ICMP error that quotes a segment of
// the primary. The secondary gets the error with a quote of the segment that it has sent itself.
func TestMirroredErrors(t *testing.T) {
	const primary, secondary = 1_000_000, 5_000_000 // initial sequence numbers
	p := bareProxy(roleSecondary)
	synAck := frametest.TCP{Src: frametest.A("192.0.2.10:80"), Dst: frametest.A("192.0.2.1:40000"), Seq: secondary, Ack: 1,
		Flags: frame.SYN | frame.ACK}.Bytes()
	f := &compare.Frame{Buf: synAck}
	frame.Parse(f.Buf, &f.P)
	key := f.P.Key(true)
	p.sec.desc.Secondary(1, f)
	p.sec.desc.Announce(compare.Announce{Key: key, Seq: primary, Ack: 1, HasAck: true})

	tooLong := func(iss uint32) []byte {
		s := frametest.TCP{Src: frametest.A("192.0.2.10:80"), Dst: frametest.A("192.0.2.1:40000"), Seq: iss + 1, Ack: 1, Flags: frame.ACK}.Bytes()
		quote := append([]byte{0, 0, 5, 0x78}, s[frame.VnetLen+14:]...)
		return frametest.ICMP(frametest.Link{}, netip.MustParseAddr("198.51.100.9"), netip.MustParseAddr("192.0.2.10"), 3, 4, quote)
	}
	p.sec.handleInput(p, 1, tooLong(primary))
	p.tapTX.flush(p)
	if got := p.tapTX.tx.(*sink).frames; len(got) != 1 || string(got[0]) != string(tooLong(secondary)) {
		t.Errorf("the secondary's guest gets\n% x, want\n% x", got, tooLong(secondary))
	}
}
