package proxy

import (
	"context"
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
)

// TestLoserKeepsStill: while another host may be the primary, no frame leaves this host that would
// make switches send clients' frames here: no response about the VM's address, and no request for
// the time. If this host wins the ownership record after all, each frame leaves once.
func TestLoserKeepsStill(t *testing.T) {
	p := bareProxy(rolePrimary)
	p.direct, p.link = &Direct{Proxy: p}, NewDirectLink("b", func([]byte) {}, func() {})
	out := p.upTX.tx.(*sink)
	arp := frametest.ARP(frametest.Link{}, 2, frametest.A("192.0.2.10:0").IP, frametest.A("192.0.2.1:0").IP)
	ntp := frametest.UDP(frametest.Link{}, frametest.A("192.0.2.10:123"), frametest.A("192.0.2.3:123"), append([]byte{0x23}, make([]byte, 47)...), false)
	now := int64(10)
	say := func(frames ...[]byte) (left int) {
		before := len(out.frames)
		for _, b := range frames {
			f := &compare.Frame{Buf: append([]byte(nil), b...), KTime: now}
			frame.Parse(f.Buf, &f.P)
			p.pri.engine.Primary(now, f)
			now++
		}
		p.pri.applyDecisions(p)
		p.flushQueues()
		return len(out.frames) - before
	}
	if n := say(arp); n != 1 {
		t.Fatalf("%d frames leave before protection", n)
	}
	p.pri.engine.EndCheckpoint(now, now)
	p.pri.armed = true
	if n := say(arp, ntp); n != 2 {
		t.Fatalf("%d of 2 frames leave that need no word of the secondary", n)
	}
	must.OK(t, p.BeginCheckpoint(context.Background(), 0))
	if n := say(arp, ntp); n != 0 {
		t.Errorf("%d frames leave although another node may speak", n)
	}
	before := len(out.frames)
	must.OK(t, p.BecomeUnprotected(context.Background()))
	if got := out.frames[before:]; len(got) != 2 || string(got[0]) != string(arp) || string(got[1]) != string(ntp) {
		t.Errorf("%d frames leave once this node may speak", len(got))
	}
}
