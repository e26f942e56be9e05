package sim

import (
	"encoding/binary"

	"colod/internal/frame"
	"colod/netfilter"
)

// This file checks the invariants about the VM's output, which doc.go lists.
//
// A host releases output alone if no secondary has confirmed that output. The opposite is armed:
// the data path compares. A waiver is the promise of a secondary's host that it has ended its copy.
// Several checks are off while w.forced or w.past.doubtful is set, because an operator has then
// overridden the ownership record, or restored a backup.
//
// An address's last byte tells who has it: vmHost for the VM, and clientHost+i for client i. A
// flow is one TCP connection. f.iss, f.hist and f.fin are the beginning, the bytes and the end of
// what the VM has released on it, while f.t is the client's own TCP state. An incarnation is one
// boot of the VM. The input log is where the secondary's host keeps the clients' input.

// released checks a frame that leaves a host, and delivers it to its client. byKernel says that the
// frame has bypassed the data path.
func (w *world) released(n *host, b []byte, byKernel bool) {
	if !n.powered {
		return
	}
	var p frame.Parsed
	frame.Parse(b, &p)
	w.stats.Frames++
	if w.opt.Verbose {
		w.logf("%s RELEASES %s", n.name, describe(b))
	}
	// n.speaking is set while a host that has won the ownership record releases its held output.
	alone := byKernel || !n.armed() || n.speaking
	if alone && p.Src[15] == vmHost && p.Kind != frame.KindARP {
		w.alone = n
		w.checkAuthority(n)
	}
	if p.Src[15] == vmHost && w.tellsNew(b, &p) {
		// Clients now rely on the VM's disk writes so far: see image.go.
		w.saved(n, alone)
	}
	client := int(p.Dst[15]) - clientHost
	if !n.unplugged {
		w.lanAt = n
	}
	if p.Kind == frame.KindARP || client < 0 || client >= len(w.clients) {
		return
	}
	if !p.Verify(b) {
		w.fail("checksum", "%s releases a frame with a wrong checksum", n.name)
	}
	if p.Kind == frame.KindTCP {
		w.checkSegment(n, b, &p, alone)
	} else {
		w.checkDatagram(n, b, &p)
	}
	if n.unplugged || w.plan.lossy && w.rnd(60) == 0 {
		return
	}
	c := w.clients[client]
	w.after(w.plan.lan+w.rng.Int64N(w.plan.lan+1), func() { c.receive(b) })
}

// tellsNew reports whether clients learn something new from a frame of the VM. A retransmission
// confirms nothing that was saved since.
func (w *world) tellsNew(b []byte, p *frame.Parsed) bool {
	if p.Kind != frame.KindTCP {
		return p.Kind != frame.KindARP
	}
	f, pay := w.flows[p.DstPort], b[p.Payload:p.End]
	if f == nil || len(pay) == 0 {
		return false
	}
	return !f.issSet || int(uint32(p.Seq)-f.iss-1)+len(pay) > len(f.hist)
}

// checkAuthority checks a host that releases output without comparison. The ownership record must
// name it as primary. The record must name no secondary, unless that secondary has ended its copy
// and sent its waiver.
func (w *world) checkAuthority(n *host) {
	r := n.record()
	s := w.byName(r.Secondary)
	waived := s != nil && s.waived && (s.qemu == nil || !s.qemu.alive)
	// A record that says that the VM has ended allows output only if the VM was released to run on
	// n without colod.
	if r.Primary != n.name || r.Secondary != "" && !waived || r.Ended && !w.letsGo(n) {
		if w.forced || w.past.doubtful {
			return // an operator has taken that risk
		}
		w.fail("authority", "%s lets output out alone, but the record says: %v", n.name, *r)
	}
}

// meeting is how long hosts with different witnesses may take to notice each other, in ns.
const meeting = 400 * ms

// checkAlone runs checkAuthority for all hosts that could release output without comparison now,
// whether or not their VM sends anything.
func (w *world) checkAlone() {
	if w.opt.SetBack {
		w.checkOnePrimary()
	}
	hostsAlone := 0
	for _, n := range w.hosts {
		// Output leaves without comparison if the kernel carries it, if the VM is unprotected, or
		// if a primary has not had its first checkpoint yet.
		if v := n.qemu; v != nil && v.alive && (n.mode == netfilter.Pass || n.role() == "solo" || n.role() == "primary" && !n.px.Armed()) {
			w.checkAuthority(n)
			hostsAlone++
		}
	}
	switch {
	case hostsAlone < 2 || w.forced || w.past.doubtful:
		w.both = 0
	case w.both == 0:
		w.both = w.now
	case w.now-w.both > meeting:
		w.fail("twice", "two nodes let the guest's output out, by two arbiters, and do not notice: %s", w.states())
	}
}

// secondary returns the host whose secondary may take over from n, or nil.
func (w *world) secondary(n *host) *host {
	r := &w.arb.rec
	if r.Primary != n.name || r.Secondary == "" {
		return nil
	}
	s := w.byName(r.Secondary)
	// The secondary needs a living QEMU with a guest, and must not have left COLO.
	if s == nil || s.qemu == nil || !s.qemu.alive || !s.qemu.loaded || s.qemu.peer == nil && s.qemu.broken {
		return nil
	}
	// A secondary with the guest of another boot cannot continue this guest's connections.
	if n.qemu == nil || s.qemu.findSuccessor().incarnation != n.qemu.g.incarnation {
		return nil
	}
	return s
}

// checkSegment checks a TCP segment that n releases. The segment must agree with all that was
// released of its stream before. If a secondary could take over, the segment must also be safe for
// that: see the two commit rules below. Offsets count from the first byte after the SYN.
func (w *world) checkSegment(n *host, b []byte, p *frame.Parsed, alone bool) {
	f := w.flows[p.DstPort]
	// A forced start may use an old copy, of which the operator was warned.
	if f == nil || f.lost || w.forced || w.past.doubtful {
		return
	}
	if p.Flags&frame.RST != 0 {
		return // the client checks whether the reset is a fault
	}
	if p.Flags&frame.SYN != 0 {
		if f.issSet && f.iss != uint32(p.Seq) {
			w.fail("history", "%s begins the stream of port %d at %d, which began at %d", n.name, f.port, p.Seq, f.iss)
		}
		f.iss, f.issSet = uint32(p.Seq), true
	}
	if !f.issSet {
		w.fail("history", "%s sends a segment of port %d before its SYN", n.name, f.port)
		return
	}
	off := uint32(p.Seq) - f.iss - 1
	if p.Flags&frame.SYN != 0 {
		off = 0
	}
	pay := b[p.Payload:p.End]
	if len(pay) > 0 {
		if int32(off) < 0 || off > 1<<20 {
			w.fail("history", "%s sends bytes of port %d at %d", n.name, f.port, int32(off))
			return
		}
		w.checkBytes(n, f, off, pay)
	}
	if p.Flags&frame.FIN != 0 {
		at := int64(off) + int64(len(pay))
		if f.fin >= 0 && f.fin != at {
			w.fail("history", "%s ends the stream of port %d at %d, which ended at %d", n.name, f.port, at, f.fin)
		}
		f.fin = at
	}
	s := w.secondary(n)
	if s == nil || alone {
		return
	}
	// c is the connection in the guest from which a takeover would continue. While the secondary
	// loads a checkpoint, that is the guest in the checkpoint.
	c := s.qemu.findSuccessor().find(f.c.i, f.port)
	if c == nil && f.c.flow != f {
		return // the connection is over, and the secondary has forgotten it
	}
	// Output commit: the secondary must have the same bytes. Those that the client has already
	// (f.t.rcv), or has acknowledged to the secondary (c.t.una), are skipped.
	if len(pay) > 0 && int32(off+uint32(len(pay))-f.t.rcv) > 0 {
		var own [2048]byte
		skip := uint32(0)
		if d := f.t.rcv - off; int32(d) > 0 {
			skip = d
		}
		want := pay[skip:]
		if c == nil {
			w.fail("output commit", "%s releases bytes of port %d at %d, a connection that %s's guest does not know", n.name, f.port, off, s.name)
			return
		}
		if una := c.t.una; int32(una-off-skip) > 0 {
			k := min(una-off-skip, uint32(len(want)))
			skip, want = skip+k, want[k:]
		}
		if got := own[:len(want)]; len(want) > 0 && (!c.content(got, off+skip) || string(got) != string(want)) {
			w.fail("output commit", "%s releases bytes of port %d at %d that %s's guest has not said", n.name, f.port, off+skip, s.name)
		}
	}
	// Input commit: the secondary's host must have all client bytes that the segment acknowledges,
	// in its guest or in its input log.
	if p.Flags&frame.ACK != 0 && p.Flags&frame.SYN == 0 {
		ack := uint32(p.Ack) - f.t.iss - 1
		have := uint32(0)
		if c != nil {
			have = c.t.rcv
		}
		if have = f.reach(s.i, have); int32(ack-have) > 0 {
			w.fail("input commit", "%s acknowledges %d bytes of port %d, of which %s's node has %d", n.name, ack, f.port, s.name, have)
		}
	}
}

// checkBytes checks that each position of a stream is always released with the same byte.
func (w *world) checkBytes(n *host, f *flow, off uint32, pay []byte) {
	if end := int(off) + len(pay); end > len(f.hist) {
		f.hist = append(f.hist, make([]byte, end-len(f.hist))...)
		f.known = append(f.known, make([]bool, end-len(f.known))...)
	}
	h, k := f.hist[off:], f.known[off:]
	for i, x := range pay {
		if !k[i] {
			h[i], k[i] = x, true
		} else if h[i] != x {
			w.fail("history", "%s says %#02x at %d of port %d, where clients have been told %#02x", n.name, x, int(off)+i, f.port, h[i])
			return
		}
	}
}

// checkDatagram checks that a takeover does not repeat a datagram that the old primary is known to
// have released. n.emitting is set while the former secondary sends the output that was not
// released. n.told marks the datagrams whose release was reported to n. w.grams counts how often
// the request was sent, because a repeated request may be answered twice.
func (w *world) checkDatagram(n *host, b []byte, p *frame.Parsed) {
	if len(b) < headLen+12 {
		return
	}
	id := binary.BigEndian.Uint32(b[headLen+8:]) // behind the header of UDP, and of an echo
	if id == 0 || int(id) >= len(n.told) {
		return
	}
	// After a clock was set, the VM may get a request twice. That is no worse than a network that
	// duplicates.
	if n.emitting && n.told[id] && w.grams[id] == 1 && !w.clockSet {
		w.fail("datagram", "%s sends datagram %d again, of whose release it was told", n.name, id)
	}
	if e := n.pipe; e != nil && n.role() == "primary" {
		e.sent = append(e.sent, id)
	}
}

// ackAtOnce is the mutation that releases an acknowledgement before the input log has the bytes.
func (w *world) ackAtOnce(n *host, b []byte) {
	var p frame.Parsed
	frame.Parse(b, &p)
	f := w.flows[p.DstPort]
	if p.Kind != frame.KindTCP || p.Flags&(frame.SYN|frame.RST) != 0 || f == nil || !f.issSet {
		return
	}
	q := packet{fromVM: true, client: f.c.i, port: f.port, proto: frame.ProtoTCP, seq: f.iss + 1 + f.t.rcv, ack: uint32(p.Ack),
		flags: frame.ACK, win: 60000, partial: w.plan.partial}
	a := w.mem.get(q.size())
	q.build(a)
	w.released(n, a, false)
}

// role returns the role of the host's data path, or "down" while colod does not run.
func (n *host) role() string {
	if !n.up || n.px == nil {
		return "down"
	}
	return n.px.RoleName()
}

// armed reports whether the data path releases only output that both copies have sent.
func (n *host) armed() bool { return n.mode != netfilter.Pass && n.role() == "primary" && n.px.Armed() }
