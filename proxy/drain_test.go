package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/netfilter"
	"colod/proxy/afpacket"
)

// torrent are devices whose packet sockets are never empty: as fast as a frame is read, another one
// has come.
type torrent struct {
	t     *testing.T
	now   int64
	frame []byte
	reads int // since the last call of the data path
}

// torrentLag is how long a frame has waited in the socket when it is read.
const torrentLag = 500_000

func (d *torrent) Recv(bufs [][]byte, meta []afpacket.Meta) (int, error) {
	if d.reads += len(bufs); d.reads > 100_000 {
		return 0, nil // it would never end
	}
	for i := range bufs {
		d.now += 1000
		meta[i] = afpacket.Meta{Len: copy(bufs[i], d.frame), KTime: d.now - torrentLag, Outgoing: true}
	}
	return len(bufs), nil
}

func (d *torrent) OpenRX(string, afpacket.Options) (Receiver, error) { return d, nil }
func (d *torrent) OpenTX(string) (Sender, error)                     { return &counter{}, nil }
func (d *torrent) OpenSeam(string) (Seam, error)                     { return noSeam{}, nil }
func (d *torrent) Settle()                                           {}
func (d *torrent) Monotonic() int64                                  { return d.now }
func (d *torrent) Realtime() int64                                   { return d.now }
func (d *torrent) SetMode(netfilter.Mode) error                      { return nil }
func (d *torrent) Drops() (uint32, error)                            { return 0, nil }
func (d *torrent) FD() int                                           { return -1 }
func (d *torrent) Close() error                                      { return nil }

// WatchOuterPorts reports a bridge without outer ports.
func (d *torrent) WatchOuterPorts(found func([]net.Interface, error)) (func(), error) {
	found(nil, nil)
	return func() {}, nil
}

func (d *torrent) OpenInlet(int) (io.WriteCloser, error) {
	return nil, errors.New("the bridge has no such port")
}

type noSeam struct{}

func (noSeam) Poll() error  { return nil }
func (noSeam) First() int64 { return 0 }
func (noSeam) Last() int64  { return 0 }
func (noSeam) Close() error { return nil }

// do lets f work on the data path. It has to end, and to have handled at least want frames that had
// come before.
func (d *torrent) do(what string, want int, f func()) {
	d.t.Helper()
	d.reads = 0
	f()
	if d.reads > 10_000 || d.reads < want {
		d.t.Errorf("%s reads %d frames, %d of them of before", what, d.reads, torrentLag/1000)
	}
}

// TestDrainEnds: frames that come faster than they are handled stop no checkpoint and no change of
// roles; all that had come before is handled first.
func TestDrainEnds(t *testing.T) {
	dev := &torrent{t: t, now: int64(time.Hour), frame: frametest.UDP(frametest.Link{}, frametest.A("192.0.2.1:9"), frametest.A("192.0.2.10:9"), []byte("x"), false)}
	p := OpenDirect(Options{Tap: "tap", Uplink: "up", MAC: make([]byte, 6), Path: dev, Events: func(Event) {}}, dev)
	call := func(what string, want int, fn func(context.Context, *Proxy) error) {
		t.Helper()
		answers := 0
		dev.do(what, want, func() {
			p.Do(func(err error) {
				if answers++; err != nil {
					t.Fatalf("%s: %v", what, err)
				}
			}, fn)
			if what == "begin a checkpoint" {
				peer := NewDirectLink("b", nil, nil)
				peer.sendMark(msgCkptReady, 1)
				p.link.Feed(peer.plain)
				p.Turn()
			}
		})
		if answers != 1 {
			t.Fatalf("%s: %d answers", what, answers)
		}
	}
	const waiting = torrentLag / 1000
	p.seqadj.Add(dev.now, compare.Adjusted{SeqOff: 1, Closed: true}) // clients' frames are read as well, until it expires
	call("solo", 0, func(ctx context.Context, p *Proxy) error { return p.RunUnprotected(ctx) })
	call("start", waiting, func(ctx context.Context, p *Proxy) error {
		return p.StartPrimary(ctx, NewDirectLink("b", func([]byte) {}, func() {}), Session{TapFD: -1})
	})
	call("begin a checkpoint", waiting, func(ctx context.Context, p *Proxy) error { return p.BeginCheckpoint(ctx, 1) })
	call("end a checkpoint", waiting, func(ctx context.Context, p *Proxy) error { return p.EndCheckpoint(ctx, 1, time.Unix(0, dev.now)) })
	call("go solo", waiting, func(ctx context.Context, p *Proxy) error { return p.BecomeUnprotected(ctx) })
	dev.now += int64(time.Hour)
	p.seqadj.Add(dev.now, compare.Adjusted{Key: frame.FlowKey{Proto: 6}, HasTS: true}) // a floor keeps no traffic from the kernel
	dev.do("give the traffic to the kernel", waiting, p.Turn)
	if p.mode != netfilter.Pass {
		t.Errorf("the path's mode is %v", p.mode)
	}
}
