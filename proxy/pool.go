package proxy

import (
	"colod/compare"
	"colod/proxy/afpacket"
)

// The two sizes of buffer. A frame with segmentation offload has up to 64 KiB plus headers. Most
// other frames have one MTU or less.
const (
	bigBuf   = afpacket.BufSize
	smallBuf = 2048
	// The most buffers that one proxy may hold: 130 MiB of large ones and 64 MiB of small ones.
	// Beyond that, frames stay in the packet socket, whose drops count as lost output.
	maxBig   = 2048
	maxSmall = 32768
)

// pool lends frames with their buffers. The last one returned is lent first, because it is most
// likely in the cache. A pool belongs to the proxy's thread.
type pool struct {
	big       []*compare.Frame // free frames with a buffer of bigBuf bytes
	small     []*compare.Frame // free frames with a buffer of smallBuf bytes
	bigMade   int              // large frames, free or lent; at most maxBig
	smallMade int              // small frames, free or lent; at most maxSmall
}

// get returns a frame with a buffer of n bytes, or nil if the pool is exhausted.
func (p *pool) get(n int) *compare.Frame {
	list, made, limit, size := &p.small, &p.smallMade, maxSmall, smallBuf
	if n > smallBuf {
		list, made, limit, size = &p.big, &p.bigMade, maxBig, bigBuf
	}
	if k := len(*list); k > 0 {
		f := (*list)[k-1]
		*list = (*list)[:k-1]
		f.Buf = f.Buf[:n]
		return f
	}
	if *made >= limit {
		return nil
	}
	*made++
	return &compare.Frame{Buf: make([]byte, n, size)}
}

// put returns a frame to the pool.
func (p *pool) put(f *compare.Frame) {
	if f.Index < 0 {
		return // package compare made it, not the pool
	}
	if cap(f.Buf) >= bigBuf {
		p.big = append(p.big, f)
	} else {
		p.small = append(p.small, f)
	}
}

// countLent returns the number of frames in use.
func (p *pool) countLent() int { return p.bigMade + p.smallMade - len(p.big) - len(p.small) }
