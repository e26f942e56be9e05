package compare

import "colod/internal/frame"

// This file has the containers for the frames that the engine and the describer have borrowed from
// their caller, and the reasons for which a frame waits. Each reason's comment names what the frame
// waits for.

// wait is the reason why a frame is held.
type wait uint8

const (
	waitNone       wait = iota
	waitData            // agreement on the range [start, end)
	waitAgain           // the secondary's digest of a retransmitted range
	waitSYN             // the secondary's SYN, and the confirmed announcement
	waitRST             // the secondary's reset
	waitDatagram        // the datagram's twin
	waitQueue           // the end of a checkpoint
	waitEnvelope        // a segment of the secondary with the same envelope
	waitCheckpoint      // a checkpoint, because the connection uses Multipath TCP
)

// heldLink is the state that the engine or describer keeps in a borrowed frame.
type heldLink struct {
	// prev is the previous frame in the frameList, or nil.
	prev *Frame
	// next is the next frame there, or nil.
	next *Frame
	// fl is the flow of a frame in Engine.held.
	fl *flow
	// start is the beginning of the range of the stream that is still to be released or kept.
	start frame.Num
	// end is the end of that range. A FIN counts as one byte.
	end frame.Num
	// arrived is when the frame's wait began.
	arrived int64
	// index is the index of the secondary's datagram. With waitAgain it is the flow number under
	// which the digest was requested, or 0.
	index uint64
	// wait is why the engine holds the frame. The describer sets waitAgain if it fills a hole.
	wait wait
	// agreed is set for a datagram that has a twin, but waits behind an earlier one. Promote uses
	// it to mark released segments.
	agreed bool
	// envelope is the envelope of a frame of the primary.
	envelope frame.Envelope `since:"envelopes"`
}

// frameList is a list of borrowed frames in order of arrival. A frame is in at most one list.
type frameList struct {
	head  *Frame // the oldest frame, or nil
	tail  *Frame // the newest frame, or nil
	n     int    // the number of frames
	bytes int64  // the total length of their buffers
}

func (l *frameList) push(f *Frame) {
	f.link.prev, f.link.next = l.tail, nil
	if l.tail != nil {
		l.tail.link.next = f
	} else {
		l.head = f
	}
	l.tail = f
	l.n++
	l.bytes += int64(len(f.Buf))
}

func (l *frameList) remove(f *Frame) {
	if f.link.prev != nil {
		f.link.prev.link.next = f.link.next
	} else {
		l.head = f.link.next
	}
	if f.link.next != nil {
		f.link.next.link.prev = f.link.prev
	} else {
		l.tail = f.link.prev
	}
	f.link.prev, f.link.next = nil, nil
	l.n--
	l.bytes -= int64(len(f.Buf))
}

func (l *frameList) pop() *Frame {
	f := l.head
	if f != nil {
		l.remove(f)
	}
	return f
}

// queue is a sequence that grows at the back, shrinks at the front, and reuses its memory.
type queue[T any] struct {
	s    []T // the elements are s[head:]
	head int // head <= len(s)
}

func (q *queue[T]) len() int    { return len(q.s) - q.head }
func (q *queue[T]) at(i int) *T { return &q.s[q.head+i] }
func (q *queue[T]) reset()      { clear(q.s); q.s, q.head = q.s[:0], 0 }

func (q *queue[T]) push(v T) {
	if len(q.s) == cap(q.s) && q.head > 0 {
		n := copy(q.s, q.s[q.head:])
		clear(q.s[n:])
		q.s, q.head = q.s[:n], 0
	}
	q.s = append(q.s, v)
}

// dropFirst removes the first n elements.
func (q *queue[T]) dropFirst(n int) {
	clear(q.s[q.head : q.head+n])
	q.head += n
	if q.head == len(q.s) {
		q.s, q.head = q.s[:0], 0
	}
}

func (q *queue[T]) insert(i int, v T) {
	q.push(v)
	if n := q.len(); i < n-1 {
		s := q.s[q.head:]
		copy(s[i+1:], s[i:n-1])
		s[i] = v
	}
}

func (q *queue[T]) remove(i int) {
	if i == 0 {
		q.dropFirst(1)
		return
	}
	s := q.s[q.head:]
	copy(s[i:], s[i+1:])
	clear(q.s[len(q.s)-1:])
	q.s = q.s[:len(q.s)-1]
}
