package chardev

import "colod/compare"

// This file manages the memory into which frames are read, and which the comparison borrows.

const (
	headroom  = 8  // in front of each frame: room for the longest framing
	lead      = 64 // in front of what is read into a chunk: a virtio-net header and that room for the first frame
	chunkSize = 2 * readSize
	// leastChunks is how many chunks there may be before frames are moved to empty one.
	leastChunks = 16
)

// slot is a lent frame with its memory. Frame.Index is its place in pool.all.
type slot struct {
	compare.Frame
	mem []byte // headroom and Frame.Buf, in ch
	ch  *chunk // nil while it is not lent
}

// chunk is memory in which frames lie where they were read, or one put behind the other.
type chunk struct {
	mem   []byte
	used  int      // of mem, where frames are put
	busy  bool     // is read or put into
	n     int      // frames that are lent
	live  int      // bytes of them
	slots []uint32 // of all frames since it was empty
}

// pool lends frames. Their memory is given back by the chunk, the last one first.
type pool struct {
	all    []*slot
	idle   []*slot
	chunks []*chunk
	free   []*chunk
	own    *chunk // frames are put into it
	arena  arena
}

// take is an empty chunk, to be let go with leave. Few frames may hold much memory, since a chunk
// is used again as a whole: beyond leastChunks those of the emptiest one are moved first, unless
// they fill a quarter of it.
func (p *pool) take() *chunk {
	if len(p.free) == 0 && len(p.chunks) >= leastChunks {
		var ch *chunk
		for _, o := range p.chunks {
			if !o.busy && (ch == nil || o.live < ch.live) {
				ch = o
			}
		}
		if ch != nil && ch.live < chunkSize/4 {
			p.vacate(ch)
		}
	}
	return p.fresh()
}

func (p *pool) fresh() *chunk {
	k := len(p.free)
	if k == 0 {
		ch := &chunk{mem: p.arena.take(chunkSize), busy: true}
		p.chunks = append(p.chunks, ch)
		return ch
	}
	ch := p.free[k-1]
	p.free = p.free[:k-1]
	ch.busy, ch.used = true, 0
	return ch
}

// leave says that nothing more is read or put into ch.
func (p *pool) leave(ch *chunk) {
	if ch.busy = false; ch.n == 0 {
		p.free = append(p.free, ch)
	}
}

func (p *pool) putInto(ch *chunk) {
	if p.own != nil {
		p.leave(p.own)
	}
	p.own = ch
}

// vacate moves the frames of ch. Whoever has them on loan finds them by Frame.Buf.
func (p *pool) vacate(ch *chunk) {
	if p.own == nil || len(p.own.mem)-p.own.used < ch.live {
		p.putInto(p.fresh())
	}
	for _, i := range ch.slots {
		s := p.all[i]
		if s.ch != ch {
			continue // given back since
		}
		mem := s.mem
		p.lie(s, p.own, p.own.used, len(mem))
		p.own.used += len(mem)
		copy(s.mem, mem)
		ch.n--
	}
	ch.live, ch.slots = 0, ch.slots[:0]
	p.free = append(p.free, ch)
}

// lie says that s is the n bytes at the place at of ch, headroom counted.
func (p *pool) lie(s *slot, ch *chunk, at, n int) {
	s.mem = ch.mem[at : at+n]
	s.Buf, s.ch = s.mem[headroom:], ch
	ch.n++
	ch.live += n
	ch.slots = append(ch.slots, uint32(s.Index))
}

// view lends the frame that was read to ch.mem[from:to]. The headroom before it belongs to the
// frame before.
func (p *pool) view(ch *chunk, from, to int) *slot {
	var s *slot
	if k := len(p.idle); k > 0 {
		s = p.idle[k-1]
		p.idle = p.idle[:k-1]
	} else {
		s = &slot{Index: len(p.all)}
		p.all = append(p.all, s)
	}
	p.lie(s, ch, from-headroom, to-from+headroom)
	return s
}

// get lends a frame of n bytes with memory of its own.
func (p *pool) get(n int) *slot {
	if p.own != nil && p.own.n == 0 {
		p.own.used = 0
	}
	if p.own == nil || len(p.own.mem)-p.own.used < headroom+n {
		p.putInto(p.take())
	}
	at := p.own.used
	p.own.used += headroom + n
	return p.view(p.own, at+headroom, at+headroom+n)
}

func (p *pool) put(f *compare.Frame) {
	if f.Index < 0 {
		return
	}
	s := p.all[f.Index]
	ch := s.ch
	s.ch = nil
	ch.live -= len(s.mem)
	if ch.n--; ch.n == 0 {
		if ch.slots = ch.slots[:0]; !ch.busy {
			p.free = append(p.free, ch)
		}
	}
	p.idle = append(p.idle, s)
}
