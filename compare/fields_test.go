package compare

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// output is a kind of frame in which a test changes a field.
type output int

const (
	outSYN output = iota
	outRepeatedSYN
	outData
	outDataInParts // the secondary sends it as two segments
	outRetransmission
	outCoveredRetransmission
	outAck
	outDuplicateAck
	outFIN
	outReset
	outUDP
	outICMP
	outARP
	outputs
)

func (o output) String() string {
	return [...]string{"SYN", "repeated SYN", "data", "data in parts", "retransmission", "covered retransmission",
		"acknowledgement", "duplicate acknowledgement", "FIN", "reset", "UDP", "ICMP", "ARP"}[o]
}

func (o output) isTCP() bool { return o < outUDP }
func (o output) isSYN() bool { return o <= outRepeatedSYN }

// fieldCase is one run of TestFields.
type fieldCase struct {
	out              output
	v6, local        bool
	piss, siss, ciss uint32
	strides          int  // how far both directions have moved before the frame
	checkpoint       bool // one lies between the SYN and the frame
	inPrimary        bool // the primary's frame is changed, and not the secondary's
	primaryFirst     bool
}

// field is a row of the table in doc.go. Its frames have a VLAN tag, an IP option or extension
// header, padding, and in TCP an unknown option if the row is about one.
type field struct {
	name string
	// layer selects the header from whose beginning at counts.
	layer func(p *frame.Parsed) int
	at    int
	// bits are those that may be changed, in the byte at at.
	bits byte
	// applies is nil if all frames have the field.
	applies func(c *fieldCase) bool
	// isHarmless is nil if the field is always compared. A rewritten field counts as harmless.
	isHarmless func(c *fieldCase) bool
	// option is put first among the segment's options.
	option []byte
}

func listFields() []field {
	vnet := func(*frame.Parsed) int { return 0 }
	ether := func(*frame.Parsed) int { return frame.VnetLen }
	ip := func(p *frame.Parsed) int { return p.L3 }
	l4 := func(p *frame.Parsed) int { return p.L4 }
	end := func(p *frame.Parsed) int { return p.End }
	always := func(*fieldCase) bool { return true }
	is := func(list ...output) func(*fieldCase) bool {
		return func(c *fieldCase) bool { return slices.Contains(list, c.out) }
	}
	v4 := func(c *fieldCase) bool { return !c.v6 && c.out != outARP }
	v6 := func(c *fieldCase) bool { return c.v6 && c.out != outARP }
	tcp := func(c *fieldCase) bool { return c.out.isTCP() }
	syn := func(c *fieldCase) bool { return c.out.isSYN() }
	afterSYN := func(c *fieldCase) bool { return c.out.isTCP() && !c.out.isSYN() }
	return []field{
		{"header length", vnet, 2, 0xff, nil, always, nil},
		{"segment type", vnet, 1, 0x05, func(c *fieldCase) bool { return c.out != outARP }, tcp, nil},
		{"destination MAC, first byte", ether, 0, 0xff, nil, is(outARP), nil},
		{"destination MAC, last byte", ether, 5, 0xff, nil, is(outARP), nil},
		{"source MAC, first byte", ether, 6, 0xff, nil, nil, nil},
		{"source MAC, last byte", ether, 11, 0xff, nil, nil, nil},
		{"tag type", ether, 12, 0x10, nil, nil, nil},
		{"tag priority", ether, 14, 0xf0, nil, nil, nil},
		{"VLAN", ether, 15, 0xff, nil, nil, nil},
		{"Ethernet type", ether, 17, 0x80, nil, nil, nil},
		{"padding", end, 1, 0xff, nil, always, nil},

		{"IPv4 version", ip, 0, 0xf0, v4, nil, nil},
		{"IPv4 DSCP", ip, 1, 0xfc, v4, nil, nil},
		{"IPv4 ECN", ip, 1, 0x03, v4, tcp, nil},
		{"IPv4 identification", ip, 5, 0xff, v4, always, nil},
		{"IPv4 flags", ip, 6, 0xe0, v4, nil, nil},
		{"IPv4 fragment offset", ip, 7, 0xff, v4, nil, nil},
		{"TTL", ip, 8, 0xff, v4, nil, nil},
		{"IPv4 protocol", ip, 9, 0x80, v4, nil, nil},
		{"IPv4 checksum", ip, 10, 0xff, v4, always, nil},
		{"IPv4 source", ip, 15, 0xff, v4, nil, nil},
		{"IPv4 destination", ip, 19, 0xff, v4, nil, nil},
		{"IPv4 option", ip, 23, 0xff, v4, nil, nil},
		{"IPv6 version", ip, 0, 0xf0, v6, nil, nil},
		{"IPv6 DSCP, high bits", ip, 0, 0x0f, v6, nil, nil},
		{"IPv6 DSCP, low bits", ip, 1, 0xc0, v6, nil, nil},
		{"IPv6 ECN", ip, 1, 0x30, v6, tcp, nil},
		{"flow label, high bits", ip, 1, 0x0f, v6, always, nil},
		{"flow label, low bits", ip, 3, 0xff, v6, always, nil},
		{"next header", ip, 6, 0x3c, v6, nil, nil},
		{"hop limit", ip, 7, 0xff, v6, nil, nil},
		{"IPv6 source", ip, 23, 0xff, v6, nil, nil},
		{"IPv6 destination", ip, 39, 0xff, v6, nil, nil},
		{"extension header", ip, 47, 0xff, v6, nil, nil},

		{"ARP target", ip, 20, 0xff, is(outARP), nil, nil},
		{"UDP port", l4, 3, 0x80, is(outUDP), nil, nil},
		{"UDP length", l4, 5, 0xff, is(outUDP), nil, nil},
		{"UDP checksum", l4, 6, 0xff, is(outUDP), always, nil},
		{"ICMP code", l4, 1, 0xff, is(outICMP), nil, nil},
		{"ICMP checksum", l4, 2, 0xff, is(outICMP), always, nil},
		{"payload", end, -1, 0xff, is(outData, outDataInParts, outUDP, outICMP), nil, nil},

		{"source port", l4, 1, 0xff, tcp, nil, nil},
		{"destination port", l4, 3, 0xff, tcp, nil, nil},
		{"sequence number", l4, 7, 0x01, is(outData, outFIN, outReset), nil, nil},
		{"reserved bits", l4, 12, 0x0e, tcp, nil, nil},
		{"AE", l4, 12, 0x01, tcp, afterSYN, nil},
		{"ECE and CWR", l4, 13, frame.ECE | frame.CWR, tcp, afterSYN, nil},
		{"URG", l4, 13, frame.URG, tcp, nil, nil},
		{"ACK", l4, 13, frame.ACK, is(outData, outAck, outFIN, outReset), is(outReset), nil},
		{"PSH", l4, 13, frame.PSH, tcp, always, nil},
		{"RST", l4, 13, frame.RST, is(outSYN, outData, outAck, outFIN), nil, nil},
		{"FIN", l4, 13, frame.FIN, is(outAck), nil, nil},
		{"window", l4, 15, 0x03, is(outSYN, outData, outRetransmission, outAck, outFIN, outReset), always, nil},
		{"TCP checksum", l4, 16, 0xff, tcp, always, nil},
		{"urgent pointer without URG", l4, 19, 0xff, tcp, always, nil},
		{"MSS", l4, 23, 0xff, is(outSYN), nil, []byte{2, 4, 5, 0xb4}},
		{"window scale", l4, 22, 0x03, is(outSYN), nil, []byte{3, 3, 4, 1}},
		{"SACK allowed", l4, 20, 0x80, is(outSYN), nil, []byte{4, 2, 1, 1}},
		{"timestamp", l4, 25, 0xff, tcp, always, []byte{8, 10, 0, 0, 1, 0, 0, 0, 0, 7, 1, 1}},
		{"SACK block", l4, 29, 0xff, tcp, always, []byte{5, 10, 0, 0, 1, 0, 0, 0, 2, 0, 1, 1}},
		{"accurate ECN", l4, 24, 0xff, tcp, always, []byte{172, 5, 0, 0, 1, 1, 1, 1}},
		{"key of Multipath TCP", l4, 24, 0xff, syn, always, []byte{30, 12, 1, 1, 9, 9, 9, 9, 9, 9, 9, 9}},
		{"unknown option", l4, 23, 0xff, tcp, nil, []byte{254, 4, 7, 7}},
		{"malformed option", l4, 23, 0xff, tcp, nil, []byte{254, 40, 7, 7}},
	}
}

// run brings a connection to the frame of c, and lets both copies send that frame. change edits one
// copy's frame. run reports whether the primary's frame was released before any checkpoint.
func (c *fieldCase) run(t tb, option []byte, change func(buf []byte)) (w *world, isReleased bool) {
	w = protected(t, Config{Local: c.local})
	w.oracle.off = true
	p, s := twins(c.v6, c.piss, c.siss, c.ciss, false)
	link := frametest.Link{VLAN: []uint16{7}, Pad: 2, IPOptions: []byte{148, 4, 0, 0}, ExtFirst: 60,
		Extension: []byte{frame.ProtoTCP, 0, 1, 4, 0, 0, 0, 0}}
	off, ack := 0, uint32(0)
	segment := func(g *conn, at int, payload string, flags uint8, option []byte) []byte {
		return frametest.TCP{Link: link, Src: g.vm, Dst: g.client, Seq: g.iss + 1 + uint32(at), Ack: g.ciss + 1 + ack,
			Flags: flags | frame.ACK, Window: 900, Options: option, Payload: []byte(payload)}.Bytes()
	}
	sendFromBoth := func(at int, payload string, flags uint8, option []byte) {
		w.secondary(segment(&s, at, payload, flags, option))
		w.primary(segment(&p, at, payload, flags, option))
		w.settle()
	}

	if c.out != outSYN {
		sendFromBoth(-1, "", frame.SYN, nil)
	}
	for i := 0; i < c.strides && !c.out.isSYN(); i++ {
		sendFromBoth(off, "equal", 0, nil)
		w.input(frametest.TCP{Link: link, Src: p.client, Dst: p.vm, Seq: p.ciss + 1 + ack, Ack: p.iss + 6 + uint32(off), Flags: frame.ACK}.Bytes())
		off, ack = off+stride, ack+stride
	}
	if !c.out.isSYN() {
		sendFromBoth(off, "before", 0, nil)
		off += 6
	}
	for c.out == outReset && (s.iss+1+uint32(off) == 0 || p.iss+1+uint32(off) == 0) {
		sendFromBoth(off, "+", 0, nil) // a reset with the number 0 is special; see describeSegment
		off++
	}
	if c.checkpoint && !c.out.isSYN() && c.out != outRetransmission || c.out == outCoveredRetransmission {
		w.checkpoint()
		s.iss = p.iss
	}
	w.noDivergence()

	if c.out == outAck {
		ack += 100
	}
	build := func(g *conn) [][]byte {
		switch c.out {
		case outSYN, outRepeatedSYN:
			return [][]byte{segment(g, -1, "", frame.SYN, option)}
		case outDataInParts:
			if g == &s {
				return [][]byte{segment(g, off, "pay", 0, option), segment(g, off+3, "load", 0, option)}
			}
			fallthrough
		case outData:
			return [][]byte{segment(g, off, "payload", 0, option)}
		case outRetransmission, outCoveredRetransmission:
			return [][]byte{segment(g, off-6, "before", 0, option)}
		case outAck, outDuplicateAck:
			return [][]byte{segment(g, off, "", 0, option)}
		case outFIN:
			return [][]byte{segment(g, off, "", frame.FIN, option)}
		case outReset:
			return [][]byte{segment(g, off, "", frame.RST, option)}
		case outUDP:
			link.Extension[0] = frame.ProtoUDP
			return [][]byte{frametest.UDP(link, g.vm, g.client, []byte("payload"), false)}
		case outICMP:
			link.Extension[0] = frame.ProtoICMPv6
			return [][]byte{frametest.ICMP(link, g.vm.IP, g.client.IP, 0, 0, []byte("payload"))}
		}
		host := frametest.A("192.0.2.10:0").IP
		return [][]byte{append(frametest.ARP(link, 1, host, host.Next()), 0, 0)}
	}
	mine, theirs := build(&p), build(&s)
	if c.inPrimary {
		change(mine[0])
	} else {
		change(theirs[len(theirs)-1])
	}
	w.released = nil
	if c.primaryFirst {
		w.primary(mine[0])
	}
	for _, buf := range theirs {
		w.secondary(buf)
	}
	w.settle()
	if !c.primaryFirst {
		w.primary(mine[0])
		w.settle()
	}
	var sent frame.Parsed
	frame.Parse(mine[0], &sent)
	isReleased = slices.ContainsFunc(w.released, func(x wire) bool {
		if x.why == WhyAck && x.p.Payload-x.p.L4 == 20 && c.inPrimary && sent.ComputeEnvelope(mine[0], 0).IsUnusual() {
			return false // a plain acknowledgement stands in for the frame
		}
		if sent.Kind != frame.KindTCP || sent.Flags&frame.RST != 0 {
			return x.p.Flags == sent.Flags
		}
		return x.p.SegEnd() == sent.SegEnd() && x.p.Ack == sent.Ack && x.p.Len() <= sent.Len() && (x.p.Len() > 0) == (sent.Len() > 0)
	})
	w.tick(2 * time.Second)
	return w, isReleased
}

// repeatsAgreedOutput reports whether the primary's frame equals one that both copies have sent, or
// adds nothing to it. The secondary's other frame then need not delay it.
func (c *fieldCase) repeatsAgreedOutput() bool {
	isRepetition := c.out == outRepeatedSYN || c.out == outRetransmission || c.out == outCoveredRetransmission
	return !c.inPrimary && (isRepetition || c.out == outDuplicateAck || c.out == outAck)
}

// TestFields checks the table in doc.go.
func TestFields(t *testing.T) {
	nearWrap := rapid.OneOf(rapid.Uint32(), rapid.Uint32Range(1<<32-20, 1<<32-1), rapid.Uint32Range(1<<31-20, 1<<31))
	for _, f := range listFields() {
		t.Run(f.name, rapid.MakeCheck(func(t *rapid.T) {
			c := fieldCase{piss: nearWrap.Draw(t, "primary's ISN"), siss: nearWrap.Draw(t, "secondary's ISN"), ciss: nearWrap.Draw(t, "client's ISN"),
				strides: rapid.SampledFrom([]int{0, 9, 17}).Draw(t, "strides"), local: rapid.Bool().Draw(t, "local"),
				checkpoint: rapid.Bool().Draw(t, "checkpoint"), inPrimary: rapid.Bool().Draw(t, "in primary"), primaryFirst: rapid.Bool().Draw(t, "primary first")}
			var cases []fieldCase
			for c.out = range outputs {
				for _, c.v6 = range []bool{false, true} {
					if f.applies == nil || f.applies(&c) {
						cases = append(cases, c)
					}
				}
			}
			c = rapid.SampledFrom(cases).Draw(t, "case")
			bits := rapid.Byte().Filter(func(b byte) bool { return b&f.bits != 0 }).Draw(t, "bits") & f.bits

			w, isReleased := c.run(t, f.option, func([]byte) {})
			if w.noDivergence(); !isReleased {
				t.Fatalf("equal %v is not released", c.out)
			}
			w, isReleased = c.run(t, f.option, func(buf []byte) {
				var p frame.Parsed
				frame.Parse(buf, &p)
				buf[f.layer(&p)+f.at] ^= bits
			})
			switch {
			case f.isHarmless != nil && f.isHarmless(&c):
				if w.noDivergence(); !isReleased {
					t.Fatalf("%v is not released", c.out)
				}
			case c.repeatsAgreedOutput():
			case isReleased || len(w.diverged) == 0:
				t.Fatalf("%v: released %t, with %d divergences", c.out, isReleased, len(w.diverged))
			}
			w.checkpoint()
			w.noLoans()
		}))
	}
}

// setNextHop changes the last byte of a frame's destination MAC address.
func setNextHop(buf []byte, hop byte) []byte {
	buf[frame.VnetLen+5] = hop
	return buf
}

// TestOtherNextHop has the copies of a load balancer choose different servers.
func TestOtherNextHop(t *testing.T) {
	for out := range outARP {
		for _, inPrimary := range []bool{true, false} {
			c := fieldCase{out: out, piss: 1000, siss: 5000, inPrimary: inPrimary}
			if c.repeatsAgreedOutput() && out != outAck {
				continue
			}
			w, isReleased := c.run(t, nil, func(buf []byte) { setNextHop(buf, 2) })
			if isReleased || len(w.diverged) == 0 || w.diverged[0].Reason != ReasonOptions {
				t.Errorf("%v: released %t, with the divergences %+v", out, isReleased, w.diverged)
			}
			w.released = nil
			if w.checkpoint(); len(w.released) == 0 {
				t.Errorf("%v: the checkpoint releases nothing", out)
			}
		}
	}
}

// TestNextHopChanges lets ARP change the next hop of many connections, between the two copies'
// responses to one request. Only that response may cost a checkpoint.
func TestNextHopChanges(t *testing.T) {
	w := protected(t, Config{})
	w.oracle.off = true
	conns := make([]conn, 20)
	for i := range conns {
		c, _ := twins(i%2 == 0, 1000, 1000, 7, false)
		c.client.Port += uint16(i)
		w.open(&c, &c)
		w.sendFromBoth(c.data(0, []byte("first"), 0, 0, 900))
		conns[i] = c
	}
	w.secondary(setNextHop(conns[0].data(5, []byte("second"), 0, 0, 900), 2))
	w.primary(conns[0].data(5, []byte("second"), 0, 0, 900))
	w.settle()
	if len(w.diverged) != 1 {
		t.Fatalf("%d divergences", len(w.diverged))
	}
	w.checkpoint()
	w.diverged = nil

	for i, c := range conns[1:] {
		buf := setNextHop([][]byte{
			c.data(5, []byte("second"), 0, 0, 900),
			c.data(0, []byte("first"), 0, 0, 900),
			c.data(5, nil, 0, 100, 900),
			c.data(4, nil, 0, 0, 900), // a keepalive probe
			c.data(5, nil, frame.FIN, 0, 900),
		}[i%5], 2)
		w.released = nil
		if i < 10 {
			w.sendFromBoth(buf)
		} else {
			w.primary(buf)
			w.secondary(buf)
			w.settle()
		}
		if len(w.released) != 1 || w.released[0].buf[frame.VnetLen+5] != 2 {
			t.Fatalf("connection %d: released %v", i, w.released)
		}
		if i%5 == 3 && w.released[0].p.Seq != frame.Num(c.iss+5) {
			t.Errorf("connection %d: the probe has the number %d, so the client does not respond", i, w.released[0].p.Seq)
		}
		w.tick(time.Second)
	}
	w.noDivergence()
}

// TestTimersAfterNextHopChange has many connections whose first frame to a new next hop comes from
// a timer, which fires later in the secondary.
func TestTimersAfterNextHopChange(t *testing.T) {
	w := protected(t, Config{})
	w.oracle.off = true
	conns := make([]conn, 20)
	for i := range conns {
		c, _ := twins(i%2 == 0, 1000, 1000, 7, false)
		c.client.Port += uint16(i)
		w.open(&c, &c)
		w.sendFromBoth(c.data(0, []byte("first"), 0, 0, 900))
		conns[i] = c
	}
	checkpoints := 0
	for i, c := range conns {
		buf := c.data(0, []byte("first"), 0, 0, 900)
		if i%3 == 0 {
			buf = c.data(4, nil, 0, 0, 900)
		}
		w.released, w.diverged = nil, nil
		w.primary(setNextHop(buf, 2))
		if w.tick(time.Second); len(w.diverged) > 0 {
			checkpoints++
			w.checkpoint()
		}
		if len(w.released) != 1 {
			t.Fatalf("connection %d: %d frames released", i, len(w.released))
		}
	}
	if checkpoints != 2 {
		t.Errorf("%d checkpoints, want one for IPv4 and one for IPv6", checkpoints)
	}
}

func TestPromotedAckTakesNewestHop(t *testing.T) {
	w := protected(t, Config{})
	c, _ := twins(false, 1000, 1000, 7, false)
	w.secondary(c.data(0, nil, 0, 0, 900))
	w.secondary(setNextHop(c.data(0, nil, 0, 10, 900), 2))
	if frames, _ := w.d.Promote(w.now); len(frames) != 1 || frames[0].Buf[frame.VnetLen+5] != 2 {
		t.Errorf("the acknowledgement goes to the former next hop: %v", frames)
	}
}

// TestPeerWithoutEnvelopes has a describer of release e72ed8ef.
func TestPeerWithoutEnvelopes(t *testing.T) {
	w := protected(t, Config{})
	w.oracle.off = true
	c, _ := twins(false, 1000, 1000, 7, false)
	frames := [][]byte{c.synAck(), c.data(0, []byte("data"), 0, 0, 900), c.data(0, []byte("data"), 0, 0, 900), c.data(4, nil, 0, 9, 900),
		frametest.UDP(frametest.Link{}, c.vm, c.client, []byte("datagram"), false), c.data(4, nil, frame.FIN, 9, 900), c.data(5, nil, frame.RST, 9, 900)}
	for i, buf := range frames {
		w.primary(buf)
		w.secondary(buf)
		for _, u := range w.toA {
			if u.desc != nil {
				u.desc.Envelope = 0
			}
		}
		w.settle()
		if len(w.released) != i+1 {
			t.Fatalf("frame %d is not released", i)
		}
	}
	w.tick(2 * time.Second)
	w.noDivergence()
}

// TestEnvelopeKeepsItsValue pins the hash, which hosts exchange and recordings store.
func TestEnvelopeKeepsItsValue(t *testing.T) {
	var got []byte
	for _, v6 := range []bool{false, true} {
		c, _ := twins(v6, 1000, 1000, 7, true)
		for _, buf := range [][]byte{c.data(0, []byte("data"), frame.URG, 0, 900), frametest.UDP(frametest.Link{}, c.vm, c.client, nil, false)} {
			var p frame.Parsed
			frame.Parse(buf, &p)
			got = binary.BigEndian.AppendUint64(got, uint64(p.ComputeEnvelope(buf, 0)))
		}
	}
	if want := "1e0fd908a005f35100000000b75582301e0fd908d97f0169000000000b5a7a8f"; fmt.Sprintf("%x", got) != want {
		t.Errorf("got %x, want %s", got, want)
	}
}
