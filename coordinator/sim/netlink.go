package sim

import (
	"encoding/binary"
	"errors"

	"colod/internal/frame"
	"colod/proxy"
)

// This file models the link between the two hosts' data paths. It also reads the real messages on
// that link, so that the checks know what has reached the secondary's host: client bytes for its
// input log, and watermarks, which say how far the primary has released a flow's output.
//
// The check of datagrams uses the watermarks in three steps. When the primary releases the answer
// to a datagram, check.go adds the datagram's number to pipeEnd.sent. When a later batch with a
// watermark arrives, pass marks those numbers in host.told of the other host. If that host sends a
// marked answer again in a takeover, the check fails.

// pipe is the connection between two data paths: TCP, so each direction is in order until it
// breaks.
type pipe struct {
	w       *world
	session string
	end     [2]*pipeEnd
}

// pipeEnd is the end of a pipe on one host.
type pipeEnd struct {
	p      *pipe
	n      *host
	run    int // the run of colod that has opened it
	other  *pipeEnd
	link   *proxy.Link
	closed bool
	broken bool // this end has learned that the other one is gone
	out    stream
	sent   []uint32 // datagrams that were released by this side's data path
}

var errEOF = errors.New("EOF")

// newPipe connects the data paths of the primary's host a and the secondary's host b.
func newPipe(a, b *host, session string) *pipe {
	p := &pipe{w: a.w, session: session}
	for i, n := range []*host{a, b} {
		p.end[i] = &pipeEnd{p: p, n: n, run: n.run}
	}
	p.end[0].other, p.end[1].other = p.end[1], p.end[0]
	for _, e := range p.end {
		e.link = proxy.NewDirectLink(e.other.n.name, e.send, e.close)
		e.out = stream{w: a.w, passes: e.passes}
	}
	return p
}

func (e *pipeEnd) alive() bool { return !e.closed && e.n.run == e.run && e.n.up }

func (e *pipeEnd) send(b []byte) {
	w := e.p.w
	told := e.toldBy(b)
	if w.opt.Mutation == WatermarkIgnored {
		b = withoutWatermarks(w, b)
	} else {
		b = w.mem.copy(b)
	}
	e.pass(b, told)
}

// pass sends a batch of messages to the other end. told is how many of the released datagrams the
// batch reports.
func (e *pipeEnd) pass(b []byte, told int) {
	o := e.other
	e.out.put(e.delay(), func() {
		o.n.colodRun(o.run, 0, func() {
			if !o.alive() || o.broken {
				return
			}
			o.link.Feed(b)
			for _, id := range e.sent[:told] {
				o.n.told[id] = true
			}
			e.p.w.reached(o.n, b)
			o.n.turnSoon()
		})
	})
}

func (e *pipeEnd) delay() int64 { return 20*us + e.p.w.rng.Int64N(e.p.w.plan.wire) }

// passes says that what this side sends reaches the other one.
func (e *pipeEnd) passes() bool {
	return !e.other.alive() || e.other.broken || e.other.n.hearsWire(e.n)
}

// close is called by the data path here.
func (e *pipeEnd) close() {
	if e.closed {
		return
	}
	e.closed = true
	e.hangUp()
}

// hangUp reports to the other end that this end is gone, after all data that is on its way.
func (e *pipeEnd) hangUp() {
	o := e.other
	e.out.put(e.delay(), func() {
		o.n.colodRun(o.run, 0, func() {
			if o.alive() && !o.broken {
				o.broken = true
				o.link.Break(errEOF)
				o.n.turnSoon()
			}
		})
	})
}

// cut breaks the connection for both sides, with what is on its way.
func (p *pipe) cut() {
	for _, e := range p.end {
		if !e.broken && e.alive() {
			e.broken = true
			e.link.Break(errEOF)
			e.n.turnSoon()
		}
	}
}

// messages calls f for each whole message of a batch. A message is its length in four bytes, its
// kind in one byte, and its body.
func messages(b []byte, f func(kind byte, body, whole []byte)) {
	for len(b) >= 5 {
		n := 4 + int(binary.BigEndian.Uint32(b))
		f(b[4], b[5:n], b[:n])
		b = b[n:]
	}
}

// toldBy returns how many released datagrams the batch reports to the other host. A flow's
// watermark follows its release in the same turn, so a batch with a watermark reports all earlier
// releases.
func (e *pipeEnd) toldBy(b []byte) int {
	told := 0
	if len(e.sent) == 0 {
		return 0
	}
	messages(b, func(kind byte, body, _ []byte) {
		if proxy.WireWatermark(kind) && frame.Kind(body[4]) != frame.KindTCP {
			told = len(e.sent)
		}
	})
	return told
}

// withoutWatermarks returns a batch without the watermarks of datagrams. WatermarkIgnored is the
// deliberate fault that uses it: the datagrams are still marked as told, so the check must fail if
// a takeover repeats one.
func withoutWatermarks(w *world, b []byte) []byte {
	out := w.mem.get(len(b))[:0]
	messages(b, func(kind byte, body, whole []byte) {
		if proxy.WireWatermark(kind) && frame.Kind(body[4]) != frame.KindTCP {
			return
		}
		out = append(out, whole...)
	})
	return out
}

// reached notes the client bytes that a batch has brought to a host.
func (w *world) reached(n *host, b []byte) {
	if n.role() != "secondary" {
		return
	}
	messages(b, func(kind byte, body, _ []byte) {
		if !proxy.WireInput(kind) {
			return
		}
		var p frame.Parsed
		// The client's frame follows a header of 8 bytes.
		frame.Parse(body[8:], &p)
		if p.Kind != frame.KindTCP {
			return
		}
		if f := w.flows[p.SrcPort]; f != nil {
			f.arrived(n.i, uint32(p.Seq)-f.t.iss-1, uint32(p.SegEnd()-p.Seq))
		}
	})
}
