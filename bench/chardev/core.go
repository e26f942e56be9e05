package chardev

import (
	"encoding/binary"
	"math"
	"time"

	"colod/compare"
	"colod/internal/frame"
)

// This file gives the frames of both copies to the comparison, and collects those that it releases.
// The comparison has two halves: the describer keeps the secondary's frames and describes them, and
// the engine holds the primary's frames until they agree. A slot is a frame that is lent to one of
// them, and a chunk is a buffer with many frames (pool.go).

// item is a released frame on its way out: the last bytes of its memory, framing included.
type item struct {
	s    *slot
	left int
}

// kept is a released range of a stream whose twin the describer still keeps.
type kept struct {
	flow uint32 // the describer's number
	end  frame.Num
	n    int // bytes
}

// Stats counts since the start.
type Stats struct {
	Primary, Secondary uint64 // frames received
	Released           uint64 // frames
	Divergences        uint64
	Checkpoints        uint64
	Gone               uint64 // repetitions of what was not kept any more
}

// source is the byte stream of one copy of the VM, and the chunk that it is read into.
type source struct {
	*reader
	ch *chunk
}

// core is the comparator without its sockets.
type core struct {
	eng   *compare.Engine
	desc  *compare.Describer
	pool  pool
	vnet  int // length of the virtio-net header on the wire, 0 when none is carried
	out   []item
	sent  uint64 // messages of the engine to the describer
	keep  int
	kept  []kept
	first int // of kept
	bytes int // of kept from first on
	syns  map[frame.FlowKey]frame.Num
	early map[frame.FlowKey][]*slot
	in    [2]source // of the primary and the secondary
	last  *slot     // the secondary's newest frame, which the next one may join

	lastID uint32 // of a divergence
	wanted bool   // a divergence asks for a checkpoint
	report func(compare.Divergence)
	stats  Stats
}

// keepSize is the length, in bytes, of a segment that Options.Keep counts as one.
const keepSize = 2048

// maxEarly bounds the frames of one connection of the secondary that wait for the primary's SYN.
const maxEarly = 64

func newCore(o Options) *core {
	cfg := compare.Config{Local: true, Hold: o.Hold, MaxFlows: o.Flows, MaxFrames: o.Frames, MaxBytes: o.Bytes, MaxPieces: 4 * o.Frames, MaxFlowFrames: o.Frames}
	c := &core{eng: compare.NewEngine(cfg), desc: compare.NewDescriber(cfg), keep: o.Keep, report: o.Diverged,
		syns: make(map[frame.FlowKey]frame.Num), early: make(map[frame.FlowKey][]*slot)}
	for i := range c.in {
		ch := c.pool.take()
		c.in[i] = source{newReader(ch.mem[lead:], o.Vnet), ch}
	}
	c.checkpoint(1)
	c.stats.Checkpoints = 0
	return c
}

// room is where to read to for side i, 0 the primary's. Frames that are still lent are not written
// over.
func (c *core) room(i int) []byte {
	in := &c.in[i]
	switch ch := in.ch; {
	case ch.n == 0:
		in.turn(in.buf)
	case len(in.buf)-in.to < readSize:
		in.ch = c.pool.take()
		in.turn(in.ch.mem[lead:])
		c.pool.leave(ch)
	}
	return in.buf[in.to:]
}

// take takes the whole frames in what was read for side i, n bytes more.
func (c *core) take(now int64, i, n int) error {
	in := &c.in[i]
	in.filled(n)
	for {
		b, vnet, err := in.next()
		if err != nil || b == nil {
			c.pass(now)
			return err
		}
		to := lead + in.from
		switch whole := vnet == 0 || vnet == frame.VnetLen; {
		case i == 0 && whole:
			c.fromPrimary(now, c.lend(in.ch, to-len(b), to, vnet, now), vnet)
		case i == 0:
			c.primary(now, b, vnet)
		case whole:
			c.follow(now, in.ch, to-len(b), to, vnet)
		default:
			c.pass(now)
			c.secondary(now, b, vnet)
		}
	}
}

// frame puts a frame of the wire into a lent one.
func (c *core) frame(b []byte, vnet int, now int64) *slot {
	s := c.pool.get(len(b) - vnet + frame.VnetLen)
	copy(s.Buf, b[:min(vnet, frame.VnetLen)])
	if vnet == 0 {
		clear(s.Buf[:frame.VnetLen])
	}
	copy(s.Buf[frame.VnetLen:], b[vnet:])
	s.KTime = now
	frame.Parse(s.Buf, &s.P)
	return s
}

// lend lends the frame ch.mem[from:to] as it was read, with its virtio-net header of vnet bytes:
// VnetLen or none. Where there is none the room for it holds the end of the frame before, and
// behind that this one's length. Only Parse may take that for a header; a partial checksum it never
// asks for, since that would have to begin at byte 0 or 256.
func (c *core) lend(ch *chunk, from, to, vnet int, now int64) *slot {
	if vnet == frame.VnetLen {
		s := c.pool.view(ch, from, to)
		s.KTime = now
		frame.Parse(s.Buf, &s.P)
		return s
	}
	s := c.pool.view(ch, from-frame.VnetLen, to)
	s.KTime = now
	var was [frame.VnetLen]byte
	copy(was[:], s.Buf)
	clear(s.Buf[:frame.VnetLen])
	frame.Parse(s.Buf, &s.P)
	copy(s.Buf, was[:])
	return s
}

// primary takes a frame that the primary has sent.
func (c *core) primary(now int64, b []byte, vnet int) {
	c.fromPrimary(now, c.frame(b, vnet, now), vnet)
}

func (c *core) fromPrimary(now int64, s *slot, vnet int) {
	c.stats.Primary++
	c.vnet = vnet
	if s.P.Kind == frame.KindTCP && s.P.Flags&frame.SYN != 0 {
		key := s.P.Key(true)
		seq := s.P.Seq
		c.eng.Primary(now, &s.Frame)
		if len(c.syns) > 1<<16 {
			clear(c.syns)
		}
		c.syns[key] = seq
		if wait := c.early[key]; wait != nil {
			delete(c.early, key)
			for _, w := range wait {
				c.describe(now, key, w)
			}
		}
		return
	}
	c.eng.Primary(now, &s.Frame)
}

// secondary takes a frame that the secondary has sent.
func (c *core) secondary(now int64, b []byte, vnet int) { c.fromSecondary(now, c.frame(b, vnet, now)) }

// follow takes the secondary's frame ch.mem[from:to], as it was read. Call pass after the last
// frame.
func (c *core) follow(now int64, ch *chunk, from, to, vnet int) {
	if c.last != nil && (vnet == 0 || plain(ch.mem[from:])) && c.last.joins(ch.mem[from+vnet:to]) {
		c.stats.Secondary++
		return
	}
	c.pass(now)
	c.last = c.lend(ch, from, to, vnet, now)
}

// pass lets the newest frame of the secondary go on.
func (c *core) pass(now int64) {
	if s := c.last; s != nil {
		c.last = nil
		c.fromSecondary(now, s)
	}
}

func (c *core) fromSecondary(now int64, s *slot) {
	c.stats.Secondary++
	if s.P.Kind == frame.KindTCP && (s.P.Flags&frame.SYN != 0 || len(c.early) > 0) {
		key := s.P.Key(true)
		if wait, ok := c.early[key]; ok || s.P.Flags&frame.SYN != 0 && !c.knows(key) {
			if len(wait) >= maxEarly || len(c.early) > 1<<14 {
				c.pool.put(&s.Frame)
				c.wanted = true
				return
			}
			c.early[key] = append(wait, s)
			return
		}
		c.describe(now, key, s)
		return
	}
	c.desc.Secondary(now, &s.Frame)
}

func (c *core) knows(key frame.FlowKey) bool { _, ok := c.syns[key]; return ok }

// describe gives the describer a frame of the secondary. QEMU's filter-rewriter has put all but the
// SYN into the primary's sequence space; the SYN gets there here.
func (c *core) describe(now int64, key frame.FlowKey, s *slot) {
	if s.P.Flags&frame.SYN != 0 {
		if seq, ok := c.syns[key]; ok && seq != s.P.Seq {
			p := &s.P
			p.SetHeader(s.Buf, frame.Header{Seq: seq, Ack: p.Ack, Window: p.Window, TSVal: p.TSVal})
			frame.Parse(s.Buf, p)
		}
	}
	c.desc.Secondary(now, &s.Frame)
}

// settle passes messages between the describer and the engine until neither has any left.
func (c *core) settle(now int64) {
	for {
		do := c.desc.Out()
		for i := range do.FlowDefs {
			c.eng.FlowDef(do.FlowDefs[i].ID, do.FlowDefs[i].Key)
		}
		for i := range do.Descriptors {
			d := &do.Descriptors[i]
			if d.Kind == compare.DescribeGone {
				c.stats.Gone++
				c.wanted = true
			}
			c.eng.Descriptor(now, d)
		}
		for i := range do.Raws {
			c.eng.Raw(now, &do.Raws[i])
		}
		for _, f := range do.Free {
			c.pool.put(f)
		}
		do.Reset()

		eo := c.eng.Out()
		for i := range eo.Releases {
			c.release(&eo.Releases[i])
		}
		for _, f := range eo.Free {
			c.pool.put(f)
		}
		for i := range eo.Divergences {
			if d := &eo.Divergences[i]; d.ID > c.lastID { // some come again when their exact place is known
				c.lastID = d.ID
				c.stats.Divergences++
				c.wanted = true
			}
			if c.report != nil {
				c.report(eo.Divergences[i])
			}
		}
		more := len(eo.Messages) > 0
		for i := range eo.Messages {
			c.desc.Message(&eo.Messages[i])
		}
		c.sent += uint64(len(eo.Messages))
		eo.Reset()
		if !more {
			break
		}
		c.eng.Received(now, c.sent)
	}
	c.forget()
}

// release queues one frame, or a part of one.
func (c *core) release(r *compare.Release) {
	c.stats.Released++
	if f := r.F; r.Flow != 0 && f.P.SegEnd() != f.P.Seq {
		end := f.P.SegEnd()
		if r.HeadLen > 0 && !r.Last {
			end = f.P.Seq.Add(uint32(r.Payload[1] - f.P.Payload)) // a part
		}
		c.kept = append(c.kept, kept{r.Flow, end, r.Len()})
		c.bytes += r.Len()
	}
	if r.HeadLen == 0 && r.Last && r.F.Index >= 0 {
		c.send(c.pool.all[r.F.Index])
		return
	}
	// The parts lie in memory that is used again: the frame is put together in one of our own.
	s := c.pool.get(r.Len())
	copy(s.Buf, r.Head[:r.HeadLen])
	if r.F != nil {
		copy(s.Buf[r.HeadLen:], r.F.Buf[r.Payload[0]:r.Payload[1]])
		if r.Last {
			c.pool.put(r.F)
		}
	}
	if c.vnet == 0 { // nobody behind us can be asked for the checksum
		frame.Parse(s.Buf, &s.P)
		s.P.Complete(s.Buf)
	}
	c.send(s)
}

// send queues a whole frame with its framing.
func (c *core) send(s *slot) {
	switch c.vnet {
	case 0:
		n := len(s.Buf) - frame.VnetLen
		binary.BigEndian.PutUint32(s.Buf[frame.VnetLen-4:], uint32(n))
		c.out = append(c.out, item{s, 4 + n})
	case frame.VnetLen:
		binary.BigEndian.PutUint32(s.mem, uint32(len(s.Buf)))
		binary.BigEndian.PutUint32(s.mem[4:], frame.VnetLen)
		c.out = append(c.out, item{s, len(s.mem)})
	default:
		long := c.pool.get(8 + len(s.Buf) + c.vnet - frame.VnetLen)
		b := long.Buf
		binary.BigEndian.PutUint32(b, uint32(len(b)-8))
		binary.BigEndian.PutUint32(b[4:], uint32(c.vnet))
		copy(b[8:], s.Buf[:frame.VnetLen])
		clear(b[8+frame.VnetLen : 8+c.vnet])
		copy(b[8+c.vnet:], s.Buf[frame.VnetLen:])
		c.pool.put(&s.Frame)
		c.out = append(c.out, item{long, len(b)})
	}
}

// forget lets the describer drop what was released longest ago. What the secondary is ahead with
// does not count: a repetition goes as far back however long the other side takes.
func (c *core) forget() {
	n := len(c.kept) - c.first
	if n > c.keep || c.bytes > c.keep*keepSize {
		for ; n > c.keep || c.bytes > c.keep*keepSize; n-- {
			e := &c.kept[c.first]
			c.first++
			c.bytes -= e.n
			c.desc.Forget(e.flow, e.end)
		}
		do := c.desc.Out()
		for _, f := range do.Free {
			c.pool.put(f)
		}
		clear(do.Free)
		do.Free = do.Free[:0]
	}
	switch {
	case n == 0:
		c.kept, c.first = c.kept[:0], 0
	case c.first > 1<<12 && c.first > n:
		c.kept, c.first = c.kept[:copy(c.kept, c.kept[c.first:])], 0
	}
}

// checkpoint says that both copies are equal again: the primary's frames are released, the
// secondary's dropped.
func (c *core) checkpoint(now int64) {
	c.stats.Checkpoints++
	c.wanted = false
	c.eng.BeginCheckpoint(now)
	c.desc.Reset(now)
	clear(c.syns)
	for key, wait := range c.early {
		for _, s := range wait {
			c.pool.put(&s.Frame)
		}
		delete(c.early, key)
	}
	c.kept, c.first, c.bytes = c.kept[:0], 0, 0
	c.eng.EndCheckpoint(now, math.MaxInt64)
	c.settle(now)
}

func (c *core) tick(now int64) {
	if d := c.eng.Deadline(); d != 0 && now >= d {
		c.eng.Tick(now)
		c.settle(now)
	}
}

// wait is the time until tick has something to do, below 0 when nothing waits.
func (c *core) wait(now int64) time.Duration {
	if d := c.eng.Deadline(); d != 0 {
		return time.Duration(max(d-now, 0))
	}
	return -1
}
