package proxy

import (
	"bytes"
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
	"colod/netfilter"
)

func TestInputIsMirrored(t *testing.T) {
	p := bareProxy(rolePrimary)
	p.pri.epoch = 1
	request := frametest.TCP{Src: frametest.A("198.51.100.1:40000"), Dst: frametest.A("192.0.2.10:80"), Flags: frame.ACK, Payload: []byte("save")}.Bytes()
	var parsed frame.Parsed
	frame.Parse(request, &parsed)
	if p.pri.mirrorInput(p, 1, request, &parsed); !bytes.Contains(p.link.plain, request) {
		t.Error("the request is not sent to the secondary")
	}
}

func TestSecondarySendsNothing(t *testing.T) {
	p := newPair(t)
	p.protect(0, 1)
	b, out := p.proxy[1], &sink{}
	p.must(b.callAndWait(p.ctx(), func(reply func(error)) {
		uplink := b.upTX.tx
		b.upTX.tx = out
		err := p.vmNS[1].Do(sendDatagram)
		for ctx, seen := p.ctx(), false; err == nil && !seen; err = ctx.Err() {
			for _, m := range b.rxMeta[:b.readTap()] {
				seen = seen || !m.Outgoing
			}
		}
		b.flushQueues()
		b.upTX.tx = uplink
		reply(err)
	}))
	if len(out.frames) > 0 {
		t.Errorf("%d frames of the secondary were sent to clients", len(out.frames))
	}
	if mode := p.path[1].Mode(); mode != netfilter.Mute {
		t.Errorf("the secondary's path is in mode %v", mode)
	}
}

// The kernel forwards an unprotected VM's frames without the proxy.
func TestMuteClosesTheKernelPath(t *testing.T) {
	p := newPair(t)
	p.must(p.proxy[0].RunUnprotected(p.ctx()))
	must.Come(t, "the open path", func() bool { return p.path[0].Mode() == netfilter.Pass })
	p.must(p.proxy[0].Mute(p.ctx()))
	if mode := p.path[0].Mode(); mode != netfilter.Mute {
		t.Errorf("the path is in mode %v", mode)
	}
}
