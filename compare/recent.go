package compare

import (
	"encoding/binary"

	"colod/internal/frame"
)

// recent is a direct-mapped cache of flows. With many flows, a lookup in the map costs several
// cache misses per frame. Each slot holds the last used flow whose key hashes to it.
type recent[F any] struct {
	at    []*F  // the slots; len(at) == 1<<(64-shift)
	shift uint8 // turns a 64-bit hash into an index
}

func newRecent[F any]() recent[F] { return recent[F]{make([]*F, 64), 64 - 6} }

// findSlot returns the slot of k. It may be empty or hold another flow.
func (r *recent[F]) findSlot(k *frame.FlowKey) **F {
	return r.findSlotOf(&k.Peer, k.PeerPort, k.GuestPort)
}

// findOutputSlot is findSlot for the flow in which the VM has sent p.
func (r *recent[F]) findOutputSlot(p *frame.Parsed) **F {
	return r.findSlotOf(&p.Dst, p.DstPort, p.SrcPort)
}

func (r *recent[F]) findSlotOf(peer *[16]byte, peerPort, vmPort uint16) **F {
	h := binary.LittleEndian.Uint64(peer[8:]) + uint64(peerPort)<<16 + uint64(vmPort)
	// Fibonacci hashing spreads neighbouring keys.
	return &r.at[h*0x9e3779b97f4a7c15>>r.shift]
}

// put stores fl in the slot of k. n is the number of flows. If there are fewer than eight slots per
// flow, the cache is first replaced by a larger, empty one.
func (r *recent[F]) put(k *frame.FlowKey, fl *F, n int) {
	size := len(r.at)
	for ; size < 8*n; size *= 2 {
		r.shift--
	}
	if size > len(r.at) {
		r.at = make([]*F, size)
	}
	*r.findSlot(k) = fl
}

// remove empties the slot of k if it holds fl.
func (r *recent[F]) remove(k *frame.FlowKey, fl *F) {
	if p := r.findSlot(k); *p == fl {
		*p = nil
	}
}
