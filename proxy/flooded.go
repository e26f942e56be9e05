package proxy

import (
	"context"
	"sync"
	"time"

	"colod/proxy/internal/flooded"
)

// This file connects a secondary to package flooded. When the primary's host fails, switches flood
// the clients' TCP segments to all ports. The secondary's host keeps these segments and replays
// them after the takeover, so clients need not retransmit them.

// keepFlooded begins to keep the segments that switches flood to this host.
func (s *secondary) keepFlooded(p *Proxy) {
	if len(p.opt.MAC) != 6 {
		return
	}
	s.flooded = flooded.Keep(flooded.Options{Bridge: p.opt.Path, Card: [6]byte(p.opt.MAC), In: p.opt.In, Log: p.few})
}

// followAddresses also keeps the segments for the VM's further MAC addresses, such as those of its
// containers.
func (s *secondary) followAddresses(p *Proxy) {
	if s.flooded == nil || !p.addrs.stationsChanged {
		return
	}
	p.addrs.stationsChanged = false
	var macs [][6]byte
	p.addrs.stations.each(func(at station, _ struct{}) { macs = append(macs, at.mac) })
	s.flooded.SetAddresses(macs)
}

// replayFlooded lets the kept segments arrive at the bridge again. They then take the way of any
// new input, with sequence adjustment. So the log must have been replayed, the input path must be
// open, and the announcement must have shown the bridge where the VM is.
func (s *secondary) replayFlooded(p *Proxy) {
	if k := s.flooded; k != nil {
		s.flooded = nil
		since := time.Unix(0, s.fedAt)
		p.background.run(func(ctx context.Context) { k.Replay(ctx, since); k.Close() })
	}
}

// dropFlooded discards the kept segments.
func (s *secondary) dropFlooded(p *Proxy) {
	if k := s.flooded; k != nil {
		s.flooded = nil
		p.background.run(func(context.Context) { k.Close() })
	}
}

// background runs work that would delay frames on the thread: the kernel takes milliseconds to make
// a device, or to close a packet socket. Its zero value is ready, and it belongs to the thread.
type background struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (b *background) run(work func(context.Context)) {
	if b.ctx == nil {
		b.ctx, b.cancel = context.WithCancel(context.Background())
	}
	b.running.Go(func() { work(b.ctx) })
}

// stop cancels the work, and waits for its end.
func (b *background) stop() {
	if b.ctx != nil {
		b.cancel()
		b.running.Wait()
	}
}
