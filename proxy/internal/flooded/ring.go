package flooded

// This file has the ring buffer in which a Keeper (keeper.go) stores the clients' TCP segments
// until a takeover. They come from the bridge's outer ports, which lead out of the host.

// Limits of one ring. The segments must fit into the queue of the VM's tap, which has 4,000 places.
const (
	maxSegments = 2048
	maxBytes    = 4 << 20
)

// segment is a frame as it has arrived at an outer port.
type segment struct {
	port  int    // the device's index
	ktime int64  // when it arrived, in nanoseconds of the wall clock
	buf   []byte // the frame, with its virtio-net header
}

// ring holds the newest segments. Its zero value is ready, and takes its memory for the first one.
type ring struct {
	mem   []byte
	slots []slot
	// Segments and bytes are counted from the ring's start. The slots from first to next are in
	// use, and end is the position after the newest frame.
	first, next, end uint64
}

type slot struct {
	segment
	start uint64 // the frame's position
}

// add copies a segment, and overwrites the oldest ones if it needs their room.
func (r *ring) add(s segment) {
	if r.mem == nil {
		r.mem, r.slots = make([]byte, maxBytes), make([]slot, maxSegments)
	}
	start, size := r.end, uint64(len(s.buf))
	if left := maxBytes - start%maxBytes; size > left {
		start += left // a frame is never split
	}
	r.end = start + size
	for r.first < r.next && (r.next-r.first == maxSegments || r.end-r.slots[r.first%maxSegments].start > maxBytes) {
		r.first++
	}
	place := r.mem[start%maxBytes:][:size]
	copy(place, s.buf)
	r.slots[r.next%maxSegments] = slot{segment{s.port, s.ktime, place}, start}
	r.next++
}

// list returns the segments, the oldest first. Their bytes are valid until the next add.
func (r *ring) list() []segment {
	all := make([]segment, 0, r.next-r.first)
	for i := r.first; i < r.next; i++ {
		all = append(all, r.slots[i%maxSegments].segment)
	}
	return all
}
