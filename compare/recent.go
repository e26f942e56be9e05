package compare

import (
	"encoding/binary"

	"colod/internal/frame"
)

// recent finds flows without the map of all of them, which costs several cache misses a frame where there are many. Each place
// has the flow that was used last of those whose keys lead there.
type recent[F any] struct {
	at    []*F // 1<<(64-shift) places
	shift uint8
}

func newRecent[F any]() recent[F] { return recent[F]{make([]*F, 64), 64 - 6} }

// findSlot is where the flow of k is if it is the last of its place.
func (r *recent[F]) findSlot(k *frame.FlowKey) **F {
	h := binary.LittleEndian.Uint64(k.Peer[8:]) + uint64(k.PeerPort)<<16 + uint64(k.GuestPort)
	return &r.at[h*0x9e3779b97f4a7c15>>r.shift] // Fibonacci hashing: neighbours lie apart
}

// put puts fl, one of n flows, in the place of k; there are at least four for each.
func (r *recent[F]) put(k *frame.FlowKey, fl *F, n int) {
	size := len(r.at)
	for ; size < 4*n; size *= 2 {
		r.shift--
	}
	if size > len(r.at) {
		r.at = make([]*F, size)
	}
	*r.findSlot(k) = fl
}

// remove takes fl out of the place of k.
func (r *recent[F]) remove(k *frame.FlowKey, fl *F) {
	if p := r.findSlot(k); *p == fl {
		*p = nil
	}
}
