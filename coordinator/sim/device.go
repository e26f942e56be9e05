package sim

import (
	"errors"
	"io"
	"net"

	"colod/compare"
	"colod/netfilter"
	"colod/proxy"
	"colod/proxy/afpacket"
)

// This file models the tap, the uplink and their packet sockets, on which the real data path runs.
// The tap is QEMU's end of the network card, and the uplink leads to the clients. A seam is a
// socket by which the real data path observes a change of the kernel's mode. A value of
// w.opt.Mutation is a deliberate fault that the checks have to find (mutation.go).

// capture is a frame in a packet socket.
type capture struct {
	buf      []byte
	ktime    int64 // when the kernel saw it, by the wall clock
	outgoing bool  // the host has sent it into the device
}

// sock is a receiving packet socket.
type sock struct {
	q         []capture
	inputOnly bool // sees only what comes in from the device
}

func (s *sock) Recv(bufs [][]byte, meta []afpacket.Meta) (int, error) {
	k := min(len(bufs), len(s.q))
	for i := range k {
		meta[i] = afpacket.Meta{Len: copy(bufs[i][:cap(bufs[i])], s.q[i].buf), KTime: s.q[i].ktime, Outgoing: s.q[i].outgoing}
	}
	s.q = s.q[k:]
	return k, nil
}

func (s *sock) Drops() (uint32, error) { return 0, nil }
func (s *sock) FD() int                { return -1 }
func (s *sock) Close() error           { s.q = nil; return nil }

// devices are what the data path of one run of colod uses.
type devices struct {
	n   *host
	tap *sock
	up  *sock // on the uplink, which leads to the clients
}

func (d *devices) OpenRX(dev string, o afpacket.Options) (proxy.Receiver, error) {
	s := &sock{inputOnly: o.IgnoreOutgoing}
	if dev == tapName {
		d.tap = s
	} else {
		d.up = s
	}
	return s, nil
}

func (d *devices) OpenTX(dev string) (proxy.Sender, error) { return &outlet{d.n, dev == tapName}, nil }
func (d *devices) OpenSeam(string) (proxy.Seam, error)     { return seam{}, nil }
func (d *devices) Settle()                                 {}
func (d *devices) Monotonic() int64                        { return d.n.mono() + 3600*sec }
func (d *devices) Realtime() int64                         { return d.n.wall() }

// WatchOuterPorts reports a bridge without outer ports.
func (d *devices) WatchOuterPorts(found func([]net.Interface, error)) (func(), error) {
	found(nil, nil)
	return func() {}, nil
}

func (d *devices) OpenInlet(int) (io.WriteCloser, error) {
	return nil, errors.New("the bridge has no such port")
}

// SetMode sets what the kernel does with the VM's frames.
func (d *devices) SetMode(m netfilter.Mode) error {
	n := d.n
	if n.mode != m {
		n.w.logf("%s: path %v", n.name, m)
		n.mode = m
	}
	return nil
}

const (
	tapName    = "tap"
	uplinkName = "uplink"
)

// outlet sends frames out of a device.
type outlet struct {
	n   *host
	tap bool // the device is the tap, and not the uplink
}

func (o *outlet) Send(msgs []afpacket.Msg) (int, error) {
	for _, m := range msgs {
		b := o.n.w.mem.get(len(m.A) + len(m.B))
		copy(b[copy(b, m.A):], m.B)
		if o.tap {
			o.n.toVM(b)
		} else {
			o.n.w.released(o.n, b, false)
		}
	}
	return len(msgs), nil
}

func (*outlet) Refused() []int { return nil }
func (*outlet) FD() int        { return -1 }
func (*outlet) Close() error   { return nil }

// seam sees nothing: changes of the path's mode take no time here.
type seam struct{}

func (seam) Poll() error  { return nil }
func (seam) First() int64 { return 0 }
func (seam) Last() int64  { return 0 }
func (seam) Close() error { return nil }

// fromVM takes a frame that the VM sends on this host. The packet socket sees it, and then the
// kernel passes it on or drops it.
func (n *host) fromVM(b []byte) {
	w := n.w
	n.wallLast = max(n.wall(), 1)
	if w.opt.Verbose {
		w.logf("%s guest: %s", n.name, describe(b))
	}
	if w.opt.Mutation == OutputUnchecked && n.up && n.armed() {
		w.released(n, b, false)
		return
	}
	if n.dev != nil && n.dev.tap != nil && n.up {
		n.dev.tap.q = append(n.dev.tap.q, capture{b, n.wallLast, false})
		n.turnSoon()
	}
	if w.opt.Mutation == AckBeforeLog && n.up && n.armed() {
		w.ackAtOnce(n, b)
	}
	if n.mode == netfilter.Pass {
		w.released(n, w.mem.copy(b), true)
	}
}

// fromLAN takes a client's frame that reaches this host's port.
func (n *host) fromLAN(b []byte) {
	if !n.powered {
		return
	}
	if n.dev != nil && n.up && n.dev.up != nil {
		n.dev.up.q = append(n.dev.up.q, capture{b, n.wall(), false})
		n.turnSoon()
	}
	// In these modes the kernel passes the clients' frames to the VM. In the others only the data
	// path does.
	if n.mode == netfilter.Pass || n.mode == netfilter.Steal {
		n.toVM(copyFrame(n, b))
	}
}

// copyFrame returns a copy of b, because the VM's device and the socket may each change their
// frame.
func copyFrame(n *host, b []byte) []byte { return n.w.mem.copy(b) }

// toVM puts a frame into the tap.
func (n *host) toVM(b []byte) {
	w := n.w
	if n.dev != nil && n.up && n.dev.tap != nil && !n.dev.tap.inputOnly {
		n.dev.tap.q = append(n.dev.tap.q, capture{w.mem.copy(b), n.wall(), true})
		n.turnSoon()
	}
	v := n.qemu
	if v == nil || !v.alive {
		return
	}
	if w.chance(400) {
		return // the device's queue was full
	}
	if w.opt.Mutation == InputDropped && n.up && n.px.RoleName() == "secondary" && w.rnd(10) == 0 {
		return
	}
	n.tapq = append(n.tapq, b)
	v.came++
	v.expectRead()
}

// turnSoon schedules a turn of the data path, in which it handles what has arrived.
func (n *host) turnSoon() {
	if n.turning || !n.up {
		return
	}
	n.turning = true
	n.colod(2*us+n.w.rng.Int64N(30*us), n.turn)
}

// turn lets the data path work until nothing waits in its sockets or on its link, 1000 times at
// most.
func (n *host) turn() {
	n.turning = false
	for range 1000 {
		n.px.Turn()
		if n.px == nil {
			return
		}
		if !(n.dev.tap != nil && len(n.dev.tap.q) > 0) && !(n.dev.up != nil && len(n.dev.up.q) > 0) && !n.px.LinkBacklog() {
			break
		}
	}
	n.armPath()
}

// armPath schedules a turn for the data path's next timer.
func (n *host) armPath() {
	next := n.px.Next()
	if next == 0 {
		n.pathAt = 0
		return
	}
	if n.pathAt != 0 && n.pathAt <= next {
		return
	}
	n.pathAt = next
	d := n.global(max(next-n.dev.Monotonic(), 0)) + 1
	n.colod(d, func() {
		if n.pathAt == next {
			n.pathAt = 0
			n.turn()
		}
	})
}

// pathEvent takes an event of the data path.
func (n *host) pathEvent(ev proxy.Event) {
	switch ev := ev.(type) {
	case proxy.Diverged:
		n.w.stats.Divergences++
		if ev.Reason == compare.ReasonProtocol {
			n.w.fail("protocol", "%s's data path does not understand the other one: %s", n.name, ev.Detail)
		}
		n.post(diverged(ev.Reason.String()))
	case proxy.LinkLost:
		if s := n.linkSess; s != "" {
			n.post(linkLost(s, ev.Err.Error()))
		}
	case proxy.InputLost, proxy.OutputLost:
		n.post(diverged("lost"))
	case proxy.Talks:
		n.post(talks(ev))
	}
}
