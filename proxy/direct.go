package proxy

import (
	"context"

	"github.com/rs/zerolog"

	"colod/netfilter"
	"colod/proxy/afpacket"
	"colod/proxy/seqadj"
)

// This file lets a simulation run the data path. Devices is the interface to sockets and clocks,
// Direct replaces the proxy's goroutine (thread.go), and directLink replaces the connection to the
// other host (link.go). A turn is one pass of the proxy's loop.

// Devices provides the sockets and clocks of a data path. Open uses the kernel's, and OpenDirect
// those of a simulation.
type Devices interface {
	// OpenRX and OpenTX open a device's sockets; see package afpacket.
	OpenRX(device string, o afpacket.Options) (Receiver, error)
	OpenTX(device string) (Sender, error)
	// OpenSeam watches the frames that the kernel sends out of the uplink. Settle waits until a
	// change of the path's mode applies to every frame.
	OpenSeam(uplink string) (Seam, error)
	Settle()
	// Monotonic is the comparison's clock, and is never 0. Realtime is the wall clock, which the
	// kernel's frame timestamps and QEMU's events use. Both count nanoseconds.
	Monotonic() int64
	Realtime() int64
}

// Receiver is the interface of *afpacket.RX.
type Receiver interface {
	Recv(bufs [][]byte, meta []afpacket.Meta) (int, error)
	Drops() (uint32, error)
	FD() int
	Close() error
}

// Sender is the interface of *afpacket.TX.
type Sender interface {
	Send([]afpacket.Msg) (int, error)
	Refused() []int
	FD() int
	Close() error
}

// Seam is the interface of *afpacket.Seam.
type Seam interface {
	Poll() error
	First() int64
	Last() int64
	Close() error
}

// kernel implements Devices with the host's sockets and clocks.
type kernel struct {
	in func(func() error) error // see Options.In
}

func (k kernel) OpenRX(dev string, o afpacket.Options) (Receiver, error) {
	return openIn(k.in, func() (Receiver, error) { return afpacket.OpenRX(dev, o) })
}
func (k kernel) OpenTX(dev string) (Sender, error) {
	return openIn(k.in, func() (Sender, error) { return afpacket.OpenTX(dev) })
}
func (k kernel) OpenSeam(uplink string) (Seam, error) {
	return openIn(k.in, func() (Seam, error) { return afpacket.OpenSeam(uplink) })
}

// openIn runs f through in, or directly if in is nil.
func openIn[T any](in func(func() error) error, f func() (T, error)) (v T, err error) {
	if in == nil {
		return f()
	}
	err = in(func() (err error) { v, err = f(); return err })
	return v, err
}

func (kernel) Settle()          { afpacket.Settle() }
func (kernel) Monotonic() int64 { return readMonotonic() }
func (kernel) Realtime() int64  { return readRealtime() }

// Direct is a data path without a thread, for simulations. It works only when it is called. Frames
// must be shorter than 2048 bytes.
type Direct struct {
	*Proxy
	reply func(error) // receives the result of the method that Do is calling
}

// OpenDirect returns a data path that uses the sockets and clocks of dev.
func OpenDirect(opt Options, dev Devices) *Direct {
	p := &Proxy{opt: opt, log: zerolog.Nop(), few: zerolog.Nop(), dev: dev, seqadj: seqadj.New(),
		rxBufs: make([][]byte, 4), rxMeta: make([]afpacket.Meta, 4), rxMost: 4}
	mem := make([]byte, 4*smallBuf)
	for i := range p.rxBufs {
		p.rxBufs[i] = mem[i*smallBuf : (i+1)*smallBuf : (i+1)*smallBuf]
	}
	p.addrs.init()
	d := &Direct{Proxy: p}
	p.direct = d
	return d
}

// Do lets fn call one method of the data path. The method's result is passed to reply, at once or
// later.
func (d *Direct) Do(reply func(error), fn func(context.Context, *Proxy) error) {
	d.reply = reply
	// Without a thread the method returns nil, and its real result goes to reply.
	_ = fn(context.Background(), d.Proxy)
}

// Turn does all pending work.
func (d *Direct) Turn() { d.runTurn(nil) }

// Next returns the monotonic time at which Turn is due even if no frame or message arrives. It
// returns 0 if no turn is due.
func (d *Direct) Next() int64 {
	if d.role == roleIdle || d.role == roleMuted || d.role == roleUnprotected && d.mode == netfilter.Pass {
		return 0
	}
	return max(d.findDeadline(), 1)
}

// LinkBacklog reports whether Turn has more to read from the link.
func (d *Direct) LinkBacklog() bool { return d.link != nil && d.linkMore && !d.linkPaused }

// RoleName returns the current role, as in Stats.
func (d *Direct) RoleName() string { return d.role.String() }

func (d *Direct) callDirectly(fn func(reply func(error))) error {
	reply := d.reply
	d.reply = nil
	fn(func(err error) {
		if reply != nil {
			reply(err)
		}
	})
	return nil
}

// NewDirectLink returns a link for a simulation. send receives the bytes for the peer, in order,
// and must not keep them. closed is called when the data path closes the link.
func NewDirectLink(peer string, send func([]byte), closed func()) *Link {
	return &Link{Peer: peer, t: &transport{fd: -1}, direct: &directLink{send: send, closed: closed}}
}

// directLink replaces the connection of a Link in a simulation.
type directLink struct {
	send   func([]byte) // see NewDirectLink
	closed func()       // see NewDirectLink
	err    error        // set by Break, and returned by the next read
}

// Feed passes bytes from the peer to the link, which copies them.
func (l *Link) Feed(b []byte) { l.in = append(l.in, b...); l.bytesIn += uint64(len(b)) }

// Break ends the link from the peer's side, after all bytes that were fed.
func (l *Link) Break(err error) { l.direct.err = err }

func (l *Link) fillDirect() (more bool, err error) {
	if l.inOff > 0 {
		l.in = l.in[:copy(l.in, l.in[l.inOff:])]
		l.inOff = 0
	}
	return false, l.direct.err
}

func (l *Link) flushDirect() error {
	if len(l.plain) > 0 {
		l.bytesOut += uint64(len(l.plain))
		l.direct.send(l.plain)
		l.plain = l.plain[:0]
	}
	return nil
}

// Rewritten returns the number of connections that have survived a takeover.
func (d *Direct) Rewritten() int { return d.seqadj.Len() }

// Armed reports whether this is a primary whose first checkpoint has completed.
func (d *Direct) Armed() bool { return d.pri != nil && d.pri.armed }

// WireInput reports whether a message of this kind carries a client's frame, after an 8-byte
// timestamp.
func WireInput(kind byte) bool { return kind == msgInput || kind == msgInputTracked }

// WireWatermark reports whether a message of this kind is a watermark: the flow's number (4 bytes),
// its kind (1 byte), and how far it was released.
func WireWatermark(kind byte) bool { return kind == msgWatermark }
