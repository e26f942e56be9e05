package sim

import (
	"encoding/binary"
	"slices"

	"colod/internal/frame"
)

// client is a machine in the clients' network. It holds one TCP connection at a time, and sends
// datagrams and echo requests. It is simulated: w is the world that holds the simulated time, in
// ns, and w.plan has the random settings of this run (story.go). A frame is released when it leaves
// a host for the clients.
type client struct {
	w    *world
	i    int
	flow *flow
	at   int64 // when the newest frame to the VM arrives, to keep frames in order

	timerAt int64 // when its next timer fires; 0: none is set
	served  int   // answers in all
}

// flow is one connection, with its whole history.
type flow struct {
	c    *client
	port uint16
	t    tcp
	open bool // the SYN+ACK has come

	requests int      // that the client will send
	sent     int      // requests written so far
	answered int      // requests whose whole answer has come
	answerAt uint32   // where the answer that is read begins
	askAt    int64    // when the next request is written
	lost     bool     // given up, because the VM state that it knew is gone
	thrown   []uint32 // where segments begin that QEMU threw away

	// What was released so far, and must never change: the bytes, the beginning and the end of the
	// stream.
	hist   []byte
	known  []bool // by offset: hist has that byte
	issSet bool
	iss    uint32 // the VM's initial sequence number, if issSet
	fin    int64  // offset of the VM's FIN; -1: none yet

	// client bytes that reached each host over the data paths' link, in this session
	got [maxHosts][]span
}

// synTries is the time after which a client first repeats its SYN, in ns.
const synTries = 200 * ms

// talk opens a connection.
func (c *client) talk() {
	w := c.w
	w.port++
	f := &flow{c: c, port: w.port, requests: 1 + w.rnd(8), fin: -1}
	f.t = tcp{iss: uint32(w.rng.Uint64()), rto: synTries, cwnd: maxFly, ts: w.plan.timestamps && w.rnd(4) != 0}
	w.flows[f.port] = f
	c.flow = f
	f.syn()
	c.arm()
}

func (f *flow) syn() {
	p := packet{client: f.c.i, port: f.port, flags: frame.SYN, seq: f.t.iss, proto: frame.ProtoTCP, win: 60000, ts: f.t.ts, tsVal: f.c.clock()}
	f.c.send(&p)
	f.t.rtoAt = f.c.w.now + f.t.rto
	f.t.rto = min(2*f.t.rto, rtoMax)
}

// clock is the client's TCP clock, ms.
func (c *client) clock() uint32 { return uint32(c.w.now/ms) + 7000*uint32(c.i) }

// arm sets the event of the client's next timer.
func (c *client) arm() {
	f := c.flow
	if f == nil {
		return
	}
	at := f.t.nextTimer()
	if f.askAt != 0 && (at == 0 || f.askAt < at) {
		at = f.askAt
	}
	if at == 0 || c.timerAt != 0 && c.timerAt <= at {
		return
	}
	c.timerAt = at
	w := c.w
	w.after(max(at-w.now, 0), func() {
		if c.timerAt == at {
			c.timerAt = 0
			c.timers()
		}
	})
}

// timers runs what is due: a retransmission, the next request, and a delayed acknowledgement.
func (c *client) timers() {
	f := c.flow
	if f == nil {
		return
	}
	w, t := c.w, &f.t
	if t.rtoAt != 0 && w.now >= t.rtoAt {
		switch {
		case !f.open:
			f.again(t.iss)
			f.syn()
		case t.una == t.top: // all that was sent is acknowledged
			t.rtoAt = 0
		default:
			f.again(t.iss + 1 + t.una)
			t.timeout(w.now)
			f.output()
		}
		if t.rto == rtoMax {
			c.whoHas()
		}
	}
	if f.askAt != 0 && w.now >= f.askAt {
		f.askAt = 0
		f.ask()
	}
	if t.ackAt != 0 && w.now >= t.ackAt {
		f.ack()
	}
	c.arm()
}

// again notes that the client has to repeat what begins at seq. It counts the segments among those
// that QEMU has dropped (see Options.Deaf).
func (f *flow) again(seq uint32) {
	if i := slices.Index(f.thrown, seq); i >= 0 {
		f.thrown = slices.Delete(f.thrown, i, i+1)
		f.c.w.stats.Missed++
	}
}

// ask writes the next request, or closes.
func (f *flow) ask() {
	if f.sent == f.requests {
		f.t.closed = true
	} else {
		f.t.wr += reqLen(f.port, f.sent)
		f.sent++
		if f.sent < f.requests && f.c.w.rnd(4) == 0 { // without waiting for the answer
			f.t.wr += reqLen(f.port, f.sent)
			f.sent++
		}
	}
	f.output()
}

// output sends the segments that the window allows. Now and then it makes a short one.
func (f *flow) output() {
	w := f.c.w
	if !f.open {
		return
	}
	for {
		cut := uint32(mss)
		if w.rnd(8) == 0 {
			cut = 1 + uint32(w.rnd(mss))
		}
		seq, n, fin, ok := f.t.next(w.now, cut)
		if !ok {
			return
		}
		p := packet{client: f.c.i, port: f.port, seq: f.t.iss + 1 + seq}
		if n > 0 {
			p.payload = request(f.port, seq, int(n))
			p.flags = frame.PSH
		}
		if fin {
			p.flags |= frame.FIN
		}
		f.t.header(&p, f.c.clock())
		f.t.told()
		f.c.send(&p)
	}
}

func (f *flow) ack() {
	p := packet{client: f.c.i, port: f.port, seq: f.t.iss + 1 + f.t.nxt}
	f.t.header(&p, f.c.clock())
	f.t.told()
	f.c.send(&p)
}

// send gives a frame to the network.
func (c *client) send(p *packet) {
	w := c.w
	p.partial = w.plan.partial
	b := w.mem.get(p.size())
	p.build(b)
	if w.opt.Verbose {
		w.logf("client %d: %s", c.i, describe(b))
	}
	c.carry(b)
	if w.plan.lossy && w.rnd(60) == 0 {
		if p.proto != frame.ProtoTCP {
			w.grams[binary.BigEndian.Uint32(p.payload)]++ // answered twice
		}
		c.carry(w.mem.copy(b))
	}
}

// carry brings a frame to the port where the switch believes the VM to be.
func (c *client) carry(b []byte) {
	w := c.w
	if w.plan.lossy && w.rnd(60) == 0 {
		return
	}
	at := w.now + w.plan.lan + w.rng.Int64N(w.plan.lan+1)
	if w.plan.lossy && w.rnd(60) == 0 {
		at += w.rng.Int64N(20 * ms)
	} else {
		at = max(at, c.at)
		c.at = at
	}
	w.after(at-w.now, func() {
		if w.lanAt != nil {
			w.lanAt.port(b)
			return
		}
		for _, n := range w.hosts {
			n.port(w.mem.copy(b))
		}
	})
}

// whoHas sends an ARP request for the VM's address to all hosts, as clients do that get no answer
// for a while.
func (c *client) whoHas() {
	w := c.w
	for _, n := range w.hosts {
		b := arp(w, c.i, false)
		w.after(w.plan.lan, func() { n.port(b) })
	}
}

// port delivers a client's frame to a host.
func (n *host) port(b []byte) {
	if n.unplugged {
		return
	}
	if n.powered && !n.paused {
		n.fromLAN(b)
		return
	}
	if n.powered {
		n.kernel(0, func() { n.fromLAN(b) })
	}
}

// receive takes a frame that was released to this client.
func (c *client) receive(b []byte) {
	w := c.w
	var p frame.Parsed
	frame.Parse(b, &p)
	if p.Kind != frame.KindTCP {
		return
	}
	f := c.flow
	if f == nil || f.port != p.DstPort {
		return
	}
	t := &f.t
	if p.Flags&frame.RST != 0 {
		f.reset()
		return
	}
	if p.Flags&frame.SYN != 0 {
		if !f.open {
			f.open = true
			t.irs, t.ts = uint32(p.Seq), t.ts && p.HasTS
			t.tsRecent, t.rtoAt, t.rto = p.TSVal, 0, rtoMin
			f.askAt = w.now + w.plan.think(w)
		}
		f.ack()
		c.arm()
		return
	}
	if !f.open {
		return
	}
	if t.ts && p.HasTS {
		if int32(p.TSVal-t.tsRecent) < 0 { // RFC 7323 section 5.3
			w.stats.PAWS++
			f.ack()
			return
		}
		t.tsRecent = p.TSVal
	}
	t.acked(w.now, uint32(p.Ack)-t.iss-1)
	_, ackNow := t.receive(w.now, uint32(p.Seq)-t.irs-1, uint32(p.Len()), p.Flags&frame.FIN != 0)
	f.read()
	f.output()
	if ackNow {
		f.ack()
	}
	if t.done() || f.over() {
		c.finish()
	}
	c.arm()
}

// over reports whether only retransmissions can still come.
func (f *flow) over() bool { return f.t.done() }

// read takes whole answers. Each answer begins with its length in two bytes. The content comes from
// f.hist, because tcp keeps only offsets.
func (f *flow) read() {
	w := f.c.w
	got := f.t.rcv
	if f.t.finSeen && int32(f.t.rcv-f.t.finAt) > 0 {
		got = f.t.finAt
	}
	for got-f.answerAt >= 2 && int(got) <= len(f.hist) {
		n := uint32(f.hist[f.answerAt])<<8 | uint32(f.hist[f.answerAt+1])
		if got-f.answerAt < n {
			return
		}
		f.answerAt += n
		f.answered++
		f.c.served++
		w.stats.Answers++
		if f.answered == f.sent && f.askAt == 0 && !f.t.closed {
			f.askAt = w.now + w.plan.think(w)
		}
	}
}

// reset handles a reset of the connection. It is a fault if the connection should have survived.
func (f *flow) reset() {
	w := f.c.w
	if !f.lost && !f.t.closed && !w.forced && !w.past.doubtful {
		w.fail("reset", "a living connection of client %d (port %d) was reset", f.c.i, f.port)
	}
	f.c.finish()
}

// finish ends a connection; a new one begins some time later.
func (c *client) finish() {
	c.flow = nil
	c.w.stats.Flows++
	c.w.after(c.w.plan.think(c.w), func() {
		if c.flow == nil {
			c.talk()
		}
	})
}

// arrived notes that host i has got the client bytes [seq, seq+n).
func (f *flow) arrived(i int, seq, n uint32) {
	if n == 0 {
		return
	}
	g := f.got[i]
	// Bytes that begin within the last span, or right after it, extend that span.
	if k := len(g); k > 0 && int32(seq-g[k-1].b) <= 0 && int32(seq-g[k-1].a) >= 0 {
		if int32(seq+n-g[k-1].b) > 0 {
			g[k-1].b = seq + n
		}
		return
	}
	f.got[i] = append(g, span{seq, seq + n})
}

// reach returns how far host i has the client's bytes without a gap, given that its copy of the VM
// has those before from.
func (f *flow) reach(i int, from uint32) uint32 {
	for again := true; again; {
		again = false
		for _, s := range f.got[i] {
			if int32(s.a-from) <= 0 && int32(s.b-from) > 0 {
				from, again = s.b, true
			}
		}
	}
	return from
}

// datagrams lets the client ask by UDP and ICMP now and then.
func (c *client) datagrams() {
	w := c.w
	w.grams = append(w.grams, 1)
	id := uint32(len(w.grams) - 1)
	for _, n := range w.hosts {
		n.told = append(n.told, false)
	}
	pay := []byte{byte(id >> 24), byte(id >> 16), byte(id >> 8), byte(id), 1, 2, 3, 4}
	p := packet{client: c.i, port: uint16(5000 + c.i), proto: frame.ProtoUDP, payload: pay}
	if id%3 == 0 {
		p.proto = frame.ProtoICMP
	}
	c.send(&p)
	w.after(w.plan.think(w), c.datagrams)
}
