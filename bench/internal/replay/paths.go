package replay

import (
	"colod/internal/util/stage"
)

// socket is a unix socket with QEMU at one end. Only the number of its bytes matters.
type socket struct {
	*clock
	queued int
}

func (s *socket) write(n int, perMiB float64) {
	s.await(func() bool { return s.queued < socketBuffer })
	s.spend(max(perWrite, cost(n, perMiB)))
	s.queued += n
}

func (s *socket) read(most int, perMiB float64) int {
	s.await(func() bool { return s.queued > 0 })
	n := min(most, s.queued)
	s.queued -= n
	s.spend(cost(n, perMiB))
	return n
}

// wire is one direction of the TCP connection between the hosts.
type wire[T any] struct {
	*clock
	perMiB   float64
	idle     float64 // when all that was written has left
	underWay []packet[T]
	unread   int // bytes
}

type packet[T any] struct {
	content T
	size    int
	arrival float64
}

// write returns when the kernel has taken the bytes. It costs the caller perMiB.
func (w *wire[T]) write(content T, size int, perMiB float64) {
	w.await(func() bool { return w.unread < socketBuffer })
	if full := w.idle - cost(mostUnsent, w.perMiB) - w.now; full > 0 {
		w.spend(full)
	}
	w.spend(max(perWrite, cost(size, perMiB)))
	w.idle = max(w.idle, w.now) + cost(size, w.perMiB)
	w.underWay, w.unread = append(w.underWay, packet[T]{content, size, w.idle + oneWay}), w.unread+size
}

func (w *wire[T]) hasArrived() bool { return len(w.underWay) > 0 && w.underWay[0].arrival <= w.now }

func (w *wire[T]) read(perMiB float64) T {
	w.await(func() bool { return len(w.underWay) > 0 })
	p := w.underWay[0]
	if p.arrival > w.now {
		w.spend(p.arrival - w.now + perWakeUp)
	}
	w.underWay, w.unread = w.underWay[1:], w.unread-p.size
	w.spend(cost(p.size, perMiB))
	return p.content
}

// step is a [stage.Stage] on the simulated clock.
type step struct {
	*clock
	work func([]byte)
	held [][]byte
	free [][]byte // buffers are used again, as that decides what is in the processor's caches
}

func startStep(c *clock, work func([]byte)) *step {
	s := &step{clock: c, work: work, free: make([][]byte, stage.Depth)}
	c.start(func() {
		for {
			s.await(func() bool { return len(s.held) > 0 })
			work(s.held[0])
			s.held, s.free = s.held[1:], append(s.free, s.held[0])
		}
	})
	return s
}

func (s *step) hasRoom() bool { return len(s.held) < stage.Depth }

func (s *step) drain() { s.await(func() bool { return len(s.held) == 0 }) }

func (s *step) pass(b []byte, handOver bool) {
	if !handOver {
		s.drain()
		s.work(b)
		return
	}
	s.await(s.hasRoom)
	s.held, s.free = append(s.held, append(s.free[0][:0], b...)), s.free[1:]
}
