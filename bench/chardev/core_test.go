package chardev

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
)

// feed gives c a side's byte stream as a socket does, in reads of at most step bytes.
func feed(t testing.TB, c *core, now int64, side int, stream []byte, step int) {
	for len(stream) > 0 {
		n := copy(c.room(side), stream[:min(step, len(stream))])
		must.OK(t, c.take(now, side, n))
		stream = stream[n:]
	}
}

// sent takes what c has released, framing included.
func sent(c *core, b []byte) []byte {
	for _, it := range c.out {
		b = append(b, it.s.mem[len(it.s.mem)-it.left:]...)
		c.pool.put(&it.s.Frame)
	}
	c.out = c.out[:0]
	return b
}

// frames cuts a byte stream of released frames; each begins with a virtio-net header, an empty one
// where none is carried.
func frames(t *testing.T, stream []byte, vnet int) (all [][]byte) {
	r := newReader(stream, vnet > 0)
	r.filled(len(stream))
	for {
		b, v, err := r.next()
		if err != nil || v != vnet && b != nil {
			t.Fatalf("virtio-net header of %d bytes, %v", v, err)
		}
		if b == nil {
			break
		}
		all = append(all, append(append(make([]byte, frame.VnetLen-min(v, frame.VnetLen)), b[:min(v, frame.VnetLen)]...), b[v:]...))
	}
	if r.from != r.to {
		t.Fatalf("%d bytes behind the last frame", r.to-r.from)
	}
	return all
}

// TestStream: what the primary says goes out with every byte and right checksums, however both
// sides cut it, with headers that are changed in place between frames that lie side by side.
// Payloads look like virtio-net headers.
func TestStream(t *testing.T) {
	hostile := bytes.Repeat([]byte{1, 1, 34, 0, 16, 0, 1}, 1<<13)
	for _, vnet := range []int{0, 10, 12} {
		for seed := range uint64(12) {
			r := rand.New(rand.NewPCG(seed, uint64(vnet)))
			c := newCore(Options{Vnet: vnet > 0}.withDefaults())
			defer c.pool.arena.close()
			const total = 300_000
			var said [2][]byte
			for side := range said {
				most := []int{100, 536, 1448, 9000}[r.IntN(4)]
				for at := 0; at < total; {
					n := min(1+r.IntN(most), total-at)
					ack := 9 - 2*side // the secondary stands for less
					b := frametest.TCP{Src: vm, Dst: client, Seq: uint32(1000 + at), Ack: uint32(ack), Flags: frame.ACK, Window: 100,
						Options: frametest.TS(uint32(at/5000), 1), Payload: hostile[at%7 : at%7+n], Partial: vnet > 0 && r.IntN(2) == 0}.Bytes()
					said[side] = append(said[side], wire(b, vnet)...)
					at += n
				}
			}
			var out []byte
			for now := int64(2); len(said[0])+len(said[1]) > 0; now++ {
				for _, side := range [2]int{1, 0} {
					n := min(r.IntN(100_000), len(said[side]))
					feed(t, c, now, side, said[side][:n], 1+r.IntN(70_000))
					said[side] = said[side][n:]
					if side == 1 {
						c.settle(now)
					}
				}
				c.settle(now)
				if r.IntN(3) > 0 {
					out = sent(c, out)
				}
			}
			at := 0
			for _, b := range frames(t, sent(c, out), vnet) {
				var p frame.Parsed
				frame.Parse(b, &p)
				if p.Seq != frame.Num(1000+at) || p.Ack != 7 || !bytes.Equal(b[p.Payload:], hostile[at%7:at%7+p.Len()]) {
					t.Fatalf("vnet %d, seed %d: seq %d, ack %d or payload wrong at byte %d", vnet, seed, p.Seq, p.Ack, at)
				}
				if !p.Verify(b) || vnet == 0 && p.Partial(b) {
					t.Fatalf("vnet %d, seed %d: wrong checksum at byte %d", vnet, seed, at)
				}
				at += p.Len()
			}
			if at != total || c.stats.Divergences > 0 {
				t.Fatalf("vnet %d, seed %d: %d of %d bytes released, %d divergences", vnet, seed, at, total, c.stats.Divergences)
			}
		}
	}
}

// TestLendReadsNoNeighbour: the end of the frame before is no virtio-net header, and stays as it
// was.
func TestLendReadsNoNeighbour(t *testing.T) {
	c := newCore(Options{}.withDefaults())
	defer c.pool.arena.close()
	ch := c.in[0].ch
	b := wire(segment(1000, frame.ACK, "data"), 0)
	from := lead + 100 + 4
	for i := range 100 {
		ch.mem[lead+i] = 1
	}
	copy(ch.mem[lead+100:], b)
	s := c.lend(ch, from, lead+100+len(b), 0, 2)
	if s.P.Kind != frame.KindTCP || s.P.GSOType != frame.GSONone || s.P.GSOSize != 0 {
		t.Errorf("parsed as %+v", s.P)
	}
	if s.P.Partial(s.Buf) {
		t.Error("the checksum is taken for a partial one")
	}
	if !bytes.Equal(ch.mem[lead:lead+100], bytes.Repeat([]byte{1}, 100)) || !bytes.Equal(ch.mem[lead+100:lead+100+len(b)], b) {
		t.Error("memory was changed")
	}
}

// TestFewFramesHoldLittle: frames that wait among many that do not are moved, so that they do not
// keep all memory from being used again, and come out as they were.
func TestFewFramesHoldLittle(t *testing.T) {
	for _, waiting := range []int{0, 1} { // the side whose frames wait
		c := newCore(Options{}.withDefaults())
		defer c.pool.arena.close()
		big := make([]byte, 1400)
		var late, want []byte
		const n = 6 * leastChunks * chunkSize / 1448
		for i := range n {
			now := int64(i + 2)
			binary.BigEndian.PutUint32(big, uint32(i))
			one := wire(frametest.UDP(frametest.Link{}, vm, client, big, false), 0)
			feed(t, c, now, 0, one, len(one))
			feed(t, c, now, 1, one, len(one))
			if i%200 == 0 {
				lone := wire(frametest.UDP(frametest.Link{}, vm, frametest.A(fmt.Sprintf("198.51.100.2:%d", 1+i/200)), big[:900], false), 0)
				feed(t, c, now, waiting, lone, len(lone))
				late = append(late, lone...)
			}
			c.settle(now)
			if i%50 == 0 {
				sent(c, nil)
			}
		}
		sent(c, nil)
		if got := len(c.pool.chunks); got > leastChunks+2 {
			t.Errorf("side %d: %d chunks of memory are held by %d frames", waiting, got, n/200)
		}
		feed(t, c, n+2, 1-waiting, late, 1<<20)
		c.settle(n + 2)
		want = append(want, late...)
		if got := sent(c, nil); !bytes.Equal(got, want) {
			t.Errorf("side %d: %d bytes of late frames came out of %d, or differ", waiting, len(got), len(want))
		}
	}
}

// TestJoins: the next segment of a stream joins the one before if its headers say the same.
func TestJoins(t *testing.T) {
	six := [2]frametest.Addr{frametest.A("[2001:db8::1]:80"), frametest.A("[2001:db8::2]:4000")}
	first := frametest.TCP{Src: vm, Dst: client, Seq: 1000, Ack: 7, Flags: frame.ACK, Window: 100, Options: frametest.TS(1, 2), Payload: []byte("some ")}
	next := func(change func(*frametest.TCP)) frametest.TCP {
		n := first
		n.Seq, n.Payload, n.Link.ID = 1005, []byte("data"), 77
		change(&n)
		return n
	}
	for _, c := range []struct {
		name   string
		change func(*frametest.TCP)
		joined bool
	}{
		{"next", func(*frametest.TCP) {}, true},
		{"pushed", func(n *frametest.TCP) { n.Flags |= frame.PSH }, true},
		{"gap", func(n *frametest.TCP) { n.Seq++ }, false},
		{"repetition", func(n *frametest.TCP) { n.Seq = 1000 }, false},
		{"acknowledgement", func(n *frametest.TCP) { n.Ack++ }, false},
		{"window", func(n *frametest.TCP) { n.Window++ }, false},
		{"end", func(n *frametest.TCP) { n.Flags |= frame.FIN }, false},
		{"reset", func(n *frametest.TCP) { n.Flags |= frame.RST }, false},
		{"urgent", func(n *frametest.TCP) { n.Flags |= 0x20 }, false},
		{"timestamp", func(n *frametest.TCP) { n.Options = frametest.TS(2, 2) }, false},
		{"echoed timestamp", func(n *frametest.TCP) { n.Options = frametest.TS(1, 3) }, false},
		{"fewer options", func(n *frametest.TCP) { n.Options = nil }, false},
		{"more options", func(n *frametest.TCP) { n.Options = append(frametest.TS(1, 2), frametest.SACK([2]uint32{9, 10})...) }, false},
		{"no payload", func(n *frametest.TCP) { n.Payload = nil }, false},
		{"port", func(n *frametest.TCP) { n.Dst.Port++ }, false},
		{"guest's port", func(n *frametest.TCP) { n.Src.Port++ }, false},
		{"address", func(n *frametest.TCP) { n.Dst.IP = n.Dst.IP.Next() }, false},
		{"guest's address", func(n *frametest.TCP) { n.Src.IP = n.Src.IP.Next() }, false},
		{"time to live", func(n *frametest.TCP) { n.Link.TTL = 3 }, false},
		{"type of service", func(n *frametest.TCP) { n.Link.TOS = 4 }, false},
		{"tag", func(n *frametest.TCP) { n.Link.VLAN = []uint16{5} }, false},
		{"padding", func(n *frametest.TCP) { n.Link.Pad = 2 }, false},
		{"segmentation", func(n *frametest.TCP) { n.GSO = 2 }, false},
	} {
		for _, v6 := range []bool{false, true} {
			for _, vnet := range []int{0, frame.VnetLen} {
				if c.name == "segmentation" && vnet == 0 {
					continue // nothing says so
				}
				a, b := first, next(c.change)
				if v6 {
					a.Src, a.Dst = six[0], six[1]
					b = a
					b.Seq, b.Payload = 1005, []byte("data")
					c.change(&b)
				}
				k := newCore(Options{Vnet: vnet > 0}.withDefaults())
				feed(t, k, 2, 1, append(wire(a.Bytes(), vnet), wire(b.Bytes(), vnet)...), 1<<20)
				n := len(k.desc.Out().Descriptors)
				if joined := n == 1; joined != c.joined {
					t.Errorf("%s (IPv6 %t, vnet %d): joined %t", c.name, v6, vnet, joined)
				}
				if d := k.desc.Out().Descriptors[0]; c.joined && (d.Len != 9 || string(d.Twin.Buf[d.TwinAt:]) != "some data") {
					t.Errorf("%s (IPv6 %t, vnet %d): %d bytes, %q", c.name, v6, vnet, d.Len, d.Twin.Buf[d.TwinAt:])
				}
				k.pool.arena.close()
			}
		}
	}
}

// TestJoinedLength: a joined segment is no longer than an IP packet.
func TestJoinedLength(t *testing.T) {
	c := newCore(Options{}.withDefaults())
	defer c.pool.arena.close()
	var stream []byte
	for i := range 100 {
		stream = append(stream, wire(segment(uint32(1000+i*1448), frame.ACK, string(make([]byte, 1448))), 0)...)
	}
	feed(t, c, 2, 1, stream, 1<<20)
	all := uint32(0)
	for _, d := range c.desc.Out().Descriptors {
		if all += d.Len; d.Twin.P.End-d.Twin.P.L3 > 65535 {
			t.Errorf("%d bytes", d.Twin.P.End-d.Twin.P.L3)
		}
	}
	if all != 144800 || len(c.desc.Out().Descriptors) > 4 {
		t.Errorf("%d bytes in %d segments", all, len(c.desc.Out().Descriptors))
	}
}

// TestNoAllocations: the path of a frame allocates nothing.
func TestNoAllocations(t *testing.T) {
	for _, vnet := range []int{0, 10, 12} {
		c := newCore(Options{Vnet: vnet > 0}.withDefaults())
		defer c.pool.arena.close()
		now, seq := int64(2), uint32(1000)
		var said [2][]byte
		round := func() {
			now++
			for side, size := range [2]int{1448, 724} {
				said[side] = said[side][:0]
				for at := 0; at < 100*1448; at += size {
					said[side] = append(said[side], template(vnet, size)...)
					b := said[side][len(said[side])-size-20:]
					binary.BigEndian.PutUint32(b[4:], seq+uint32(at))
				}
			}
			seq += 100 * 1448
			feed(t, c, now, 1, said[1], 1<<20)
			c.settle(now)
			feed(t, c, now, 0, said[0], 1<<20)
			c.settle(now)
			for _, it := range c.out {
				c.pool.put(&it.s.Frame)
			}
			if len(c.out) != 100 {
				t.Fatalf("%d of 100 frames released", len(c.out))
			}
			c.out = c.out[:0]
		}
		for range 100 {
			round()
		}
		if n := testing.AllocsPerRun(100, round); n > 0 {
			t.Errorf("vnet %d: %v allocations in a round", vnet, n)
		}
	}
}

var templates = map[[2]int][]byte{}

// template is a framed segment of size bytes.
func template(vnet, size int) []byte {
	k := [2]int{vnet, size}
	if templates[k] == nil {
		templates[k] = wire(segment(1000, frame.ACK, string(make([]byte, size))), vnet)
	}
	return templates[k]
}
