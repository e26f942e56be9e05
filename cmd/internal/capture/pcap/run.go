package pcap

import (
	"bytes"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/google/gopacket"

	"colod/cmd/internal/capture"
	"colod/compare"
	"colod/compare/report"
	"colod/internal/frame"
)

// This file runs each twin, which is a connection with its counterpart in the other capture
// (match.go), through the comparison of package compare. The peer is the end of a connection that
// is not the VM. A turn is what the peer sent, with the responses of both machines.

// Compare says what would diverge if the two machines were copies of one VM. It calls show for
// each connection, and found for each divergence.
func Compare(a, b *File, opt capture.Options, show func(capture.Progress), found func(*report.Report)) (*capture.Result, error) {
	for _, x := range []struct {
		addr *netip.Addr
		f    *File
	}{{&opt.Primary, a}, {&opt.Secondary, b}} {
		if !x.addr.IsValid() {
			*x.addr = vmOf(x.f)
		}
		if !x.addr.IsValid() {
			return nil, x.f.explainEmpty()
		}
	}
	r := &capture.Result{Primary: opt.Primary.String(), Secondary: opt.Secondary.String(), ByCause: map[string]int{}, Packets: [][2]int{},
		NotTCP: a.NotTCP + b.NotTCP}
	for _, x := range []struct {
		f    *File
		addr netip.Addr
	}{{a, opt.Primary}, {b, opt.Secondary}} {
		own := 0
		for _, c := range x.f.Conns {
			if _, ok := c.of(x.addr); !ok {
				r.Others++
				continue
			}
			own++
			if !c.Whole {
				r.Incomplete++
			}
		}
		if own == 0 {
			return nil, fmt.Errorf("%s holds no connection of %v: name the machine's address in that capture", x.f.Name, x.addr)
		}
	}
	twins, onlyA, onlyB := match(a, b, opt.Primary, opt.Secondary)
	r.Without = onlyA + onlyB
	if len(twins) == 0 {
		return r, incomparable(a, b, r)
	}
	size, done := int64(0), int64(0)
	for i := range twins {
		size += twins[i].size()
	}
	for i := range twins {
		t := &twins[i]
		show(capture.Progress{What: "comparing", Share: float64(done) / float64(max(size, 1)), Size: size})
		done += t.size()
		peer, vm := t.sides()
		t.cut = [2]bool{a.cutShort(t.a, peer, vm), b.cutShort(t.b, peer, vm)}
		sentA, err := a.load(t.a)
		if err != nil {
			return nil, err
		}
		sentB, err := b.load(t.b)
		if err != nil {
			return nil, err
		}
		run(r, t, sentA, sentB, opt.Tolerances, found)
	}
	if cut := a.Cut + b.Cut; cut > 0 && r.Incomplete > 0 && r.Divergences == 0 { // the longest responses are the ones that were left out
		return r, fmt.Errorf("%d packets are cut, so only %d connections were compared, and are equal; capture whole packets, with tcpdump -s 0", cut, r.Connections)
	}
	return r, nil
}

// explainEmpty says why colod has found no connection in the capture.
func (f *File) explainEmpty() error {
	switch {
	case f.unknownLink > 0:
		return fmt.Errorf("%s has %d packets of a link type that colod cannot read; capture on an Ethernet device, or with tcpdump -i any", f.Name, f.unknownLink)
	case f.Cut > 0:
		return fmt.Errorf("%s holds no TCP connection, but %d of its %d packets are cut; capture whole packets, with tcpdump -s 0", f.Name, f.Cut, f.Packets)
	}
	return fmt.Errorf("%s holds no TCP connection: %d packets, %d of them not TCP", f.Name, f.Packets, f.NotTCP)
}

// incomparable says why no connection of a has a counterpart in b.
func incomparable(a, b *File, r *capture.Result) error {
	const none = "the captures have no connections that can be compared"
	for _, f := range []*File{a, b} {
		if f.Cut > 0 {
			return fmt.Errorf("%s: %d of %d packets in %s are cut; capture whole packets, with tcpdump -s 0", none, f.Cut, f.Packets, f.Name)
		}
	}
	if r.Without == 0 {
		return fmt.Errorf("%s: each began before its capture, or has gaps in it; begin both captures before the clients connect", none)
	}
	return fmt.Errorf("%s: both have to hold whole connections to the same ports; begin both captures before the clients", none)
}

// chunk is how far the primary's output goes ahead of the secondary's, and segment the payload of a
// frame.
const (
	chunk   = 64 << 10
	segment = 1460
)

// run compares one connection with its counterpart, and adds what it finds to r.
func run(r *capture.Result, t *twin, sentA, sentB contents, tolerances []compare.Tolerance, found func(*report.Report)) {
	peer, vm := t.sides()
	turns, same := t.turns(sentA[peer], sentB[peer])
	askedA, askedB := len(sentA[peer]), len(sentB[peer])
	unfinished := askedA < askedB && same == askedA && t.cut[0] || askedB < askedA && same == askedB && t.cut[1]
	if !unfinished && (same < askedA || same < askedB) {
		r.Asked++
		if r.Requests == nil {
			r.Requests = differentLines(sentA[peer], sentB[peer], same)
		}
	}
	r.Connections++
	l := newLab(t, tolerances, func(d *compare.Divergence, off int) {
		rep := report.Of(d, t.a.Began)
		r.Divergences++
		r.ByCause[rep.Cause.Kind]++
		at := int(uint32(d.Seq)-firstSeq-1) + d.Offset
		r.Packets = append(r.Packets, [2]int{t.a.sides[vm].packet(at), t.b.sides[vm].packet(at - off)})
		rep.Number, rep.Timing = uint64(r.Divergences), report.Timing{}
		found(rep)
	})
	l.open()
	outA, outB := sentA[vm], sentB[vm]
	skipped := false // the rest of the last turn, because it began to differ
	for _, x := range turns {
		l.receive(sentA[peer][x.in[0]:x.in[1]], x.in[0], x.a[0])
		before := l.found
		for pa, pb := x.a[0], x.b[0]; (pa < x.a[1] || pb < x.b[1]) && l.found == before; {
			na, nb := min(pa+chunk, x.a[1]), min(pb+chunk, x.b[1])
			l.send(true, outA[pa:na], pa, x.in[1])
			l.send(false, outB[pb:nb], pb+l.off, x.in[1])
			l.settle()
			pa, pb = na, nb
			l.acknowledge(min(pa, pb+l.off), x.in[1])
		}
		r.Bytes += uint64(x.a[1] - x.a[0])
		if skipped = l.found > before; skipped {
			l.off = x.a[1] - x.b[1]
		}
	}
	if n := len(turns); n > 0 {
		last := turns[n-1]
		if last.in[1] == askedA && last.in[1] == askedB {
			l.close(t.a.sides[vm].end, t.b.sides[vm].end, last.a[1], last.b[1]+l.off, last.in[1])
		}
		if missing := last.a[1] - (last.b[1] + l.off); missing < 0 && t.cut[0] || missing > 0 && t.cut[1] {
			unfinished = true
		} else if !skipped {
			l.patience()
		}
	}
	if unfinished {
		r.Unfinished++
	}
	r.Tolerated += l.tolerated
	if l.found == 0 {
		r.Equal++
	}
}

// differentLines are the lines of two requests that hold their first difference, nil when they are
// no text.
func differentLines(a, b []byte, at int) []string {
	var out []string
	for _, data := range [][]byte{a, b} {
		if at >= len(data) {
			return nil
		}
		from := bytes.LastIndexByte(data[:at], '\n') + 1
		line, _, _ := bytes.Cut(data[from:], []byte("\n"))
		line = bytes.TrimSuffix(line, []byte("\r"))
		text := report.Clean(string(line), 60)
		if at-from > 40 || !bytes.HasPrefix(line, []byte(strings.TrimSuffix(text, "..."))) {
			return nil
		}
		out = append(out, text)
	}
	return out
}

// lab simulates both hosts for one connection. It joins the two halves of package compare directly:
// the engine of the primary's host, and the describer of the secondary's.
type lab struct {
	maker
	e         *compare.Engine
	d         *compare.Describer
	now       int64
	got       uint64 // messages that the describer has had
	key       frame.FlowKey
	twin      *twin
	diverged  func(d *compare.Divergence, off int)
	found     int // divergences
	off       int // from a place in the secondary's output to the one in the primary's that a checkpoint has put it to
	tolerated uint64
}

func newLab(t *twin, rules []compare.Tolerance, diverged func(d *compare.Divergence, off int)) *lab {
	cfg := compare.Config{MaxFlows: 8, MaxPieces: 1024, Tolerances: rules, Context: report.CheckedContext, Key: [16]byte{1}}
	l := &lab{e: compare.NewEngine(cfg), d: compare.NewDescriber(cfg), now: int64(time.Second), twin: t, diverged: diverged}
	l.out = gopacket.NewSerializeBuffer()
	l.vm, l.peer = t.a.Server, t.a.Client
	if t.outgoing {
		l.vm, l.peer = l.peer, l.vm
	}
	l.checkpoint()
	return l
}

// open opens the connection on both sides.
func (l *lab) open() {
	first, second := uint8(frame.SYN), uint8(frame.SYN|frame.ACK)
	if l.twin.outgoing {
		l.both(0, 0, first)
		l.input(l.segment(false, 0, 0, second, nil))
		l.both(0, 0, frame.ACK)
	} else {
		l.input(l.segment(false, 0, 0, first, nil))
		l.both(0, 0, second)
		l.input(l.segment(false, 0, 0, frame.ACK, nil))
	}
	l.settle()
}

// both lets both copies send the same segment without data.
func (l *lab) both(at, ack int, flags uint8) {
	l.primary(l.segment(true, at, ack, flags, nil))
	l.secondary(l.segment(true, at, ack, flags, nil))
	l.settle()
}

// receive gives data of the peer to both copies; acked is how much of the VM's output the peer has.
func (l *lab) receive(data []byte, at, acked int) {
	for len(data) > 0 {
		n := min(len(data), segment)
		l.input(l.segment(false, at, acked, frame.ACK, data[:n]))
		l.e.Logged(l.now, l.key, frame.Num(firstSeq+1+uint32(at)), frame.Num(firstSeq+1+uint32(at+n)))
		data, at = data[n:], at+n
	}
	l.settle()
}

// acknowledge lets the peer acknowledge the VM's output up to acked: until then both hosts keep
// it for a loss, within limits.
func (l *lab) acknowledge(acked, at int) {
	l.input(l.segment(false, at, acked, frame.ACK, nil))
	l.settle()
}

// send lets one copy send data.
func (l *lab) send(primary bool, data []byte, at, ack int) {
	for len(data) > 0 {
		n := min(len(data), segment)
		f := l.segment(true, at, ack, frame.ACK, data[:n])
		if primary {
			l.primary(f)
		} else {
			l.secondary(f)
		}
		data, at = data[n:], at+n
	}
}

// close ends the connection as each copy did, if both did.
func (l *lab) close(a, b end, atA, atB, ack int) {
	if a == endOpen || b == endOpen {
		return
	}
	flags := [...]uint8{endFIN: frame.FIN | frame.ACK, endRST: frame.RST | frame.ACK}
	l.primary(l.segment(true, atA, ack, flags[a], nil))
	l.secondary(l.segment(true, atB, ack, flags[b], nil))
	l.settle()
}

func (l *lab) primary(buf []byte) {
	l.now++
	l.e.Primary(l.now, framed(buf, l.now))
}

func (l *lab) secondary(buf []byte) {
	l.now++
	l.d.Secondary(l.now, framed(buf, l.now))
}

func (l *lab) input(buf []byte) {
	l.now++
	var p frame.Parsed
	frame.Parse(buf, &p)
	l.key = p.Key(false)
	l.e.Input(l.now, &p)
	l.d.Input(l.now, &p)
}

// settle carries what engine and describer have for each other until there is nothing left.
func (l *lab) settle() {
	for l.exchange() {
	}
}

func (l *lab) exchange() (moved bool) {
	up := l.d.Out()
	for _, f := range up.FlowDefs {
		l.e.FlowDef(f.ID, f.Key)
	}
	for i := range up.Descriptors {
		l.e.Descriptor(l.now, &up.Descriptors[i])
	}
	for i := range up.Raws {
		l.e.Raw(l.now, &up.Raws[i])
	}
	moved = len(up.FlowDefs)+len(up.Descriptors)+len(up.Raws) > 0
	up.Reset()
	out := l.e.Out()
	for i := range out.Messages {
		l.d.Message(&out.Messages[i])
		l.got++
	}
	moved = moved || len(out.Messages) > 0
	l.tolerated += uint64(len(out.Tolerated))
	diverged := false
	for _, d := range out.Divergences {
		if d.Final {
			l.found++
			l.diverged(&d, l.off)
			diverged = true
		}
	}
	told := len(out.Messages) > 0
	out.Reset()
	if told {
		l.e.Received(l.now, l.got)
	}
	if diverged {
		l.checkpoint()
	}
	return moved || diverged
}

// checkpoint makes the secondary a copy of the primary.
func (l *lab) checkpoint() {
	l.now++
	l.e.BeginCheckpoint(l.now)
	l.d.Reset(l.now)
	l.d.Out().Reset()
	l.now++
	l.e.EndCheckpoint(l.now, l.now)
}

// patience lets the time pass in which one side may still send what the other has sent.
func (l *lab) patience() {
	before := l.found
	for range 64 {
		next := l.e.Deadline()
		if next == 0 || l.found > before {
			return
		}
		l.now = max(l.now+1, next)
		l.e.Tick(l.now)
		l.settle()
	}
}
