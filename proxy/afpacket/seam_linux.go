package afpacket

import (
	"cmp"
	"time"

	"golang.org/x/sys/unix"
)

// Settle waits until every frame that any processor is currently handling has been handled
// completely. A change of tc rules applies at once to later frames, but not to those in flight.
// Settle takes one RCU grace period, from a few milliseconds to some tens of them, and does not
// load the host.
func Settle() {
	// The global command of membarrier(2) waits for one grace period (kernel/sched/membarrier.c),
	// and the kernel handles frames inside a read-side section. Hosts with nohz_full refuse the
	// command.
	const global = 1
	if _, _, e := unix.Syscall(unix.SYS_MEMBARRIER, global, 0, 0); e != 0 {
		time.Sleep(50 * time.Millisecond)
	}
}

// Seam finds the boundary at a change of tc rules: which frames of a tap the kernel has forwarded
// to the uplink, and which it has left to the caller. It is a packet socket on the uplink that
// records when frames leave.
//
// The result is exact, because a tap with one queue has one writer, in whose context the kernel
// does all the work. Frame i is seen on the tap and leaves, or is dropped, before frame i+1 is seen
// on the tap. Both sockets use the same clock, so their timestamps order all these events.
//
// To take frames from the kernel (netfilter's Pass to Steal):
//
//   - Open the Seam. Then open the receiving socket on the tap, or discard what it holds.
//   - Settle, because an earlier frame may not have reached the rules yet.
//   - Change the mode, Settle, and Poll.
//   - Of the VM's frames in the socket, the kernel has forwarded exactly those with KTime <= Last.
//
// To return frames to the kernel (Steal to Pass):
//
//   - Stop sending, Settle, and open the Seam.
//   - Change the mode, Settle, read all frames from the tap's socket, Settle, and Poll.
//   - If First is 0, the kernel has forwarded none of them, and the caller must send them all.
//   - Otherwise read the socket again, because the first forwarded frame may have arrived since.
//     The kernel has forwarded the VM's last frame with KTime <= First, and all after it. The
//     caller must send the others.
//
// The caller must send nothing out of the uplink while a Seam is open, because that would count as
// forwarded by the kernel.
type Seam struct {
	rx    *RX      // the socket on the uplink
	bufs  [][]byte // buffers for one batch
	meta  []Meta   // metadata for one batch
	first int64    // see First
	last  int64    // see Last
	lost  uint64   // see Lost
}

// OpenSeam opens a Seam on the uplink.
func OpenSeam(uplink string) (*Seam, error) {
	rx, err := OpenRX(uplink, Options{})
	if err != nil {
		return nil, err
	}
	s := &Seam{rx: rx, bufs: make([][]byte, MaxBatch), meta: make([]Meta, MaxBatch)}
	for i := range s.bufs {
		s.bufs[i] = make([]byte, 64) // only the timestamp is needed
	}
	return s, nil
}

// Poll records the frames that have left so far. Under load, call it regularly while the Seam is
// open. Otherwise the socket overflows and the result is inexact, which Lost shows.
func (s *Seam) Poll() error {
	began := time.Now().UnixNano()
	for {
		n, err := s.rx.Recv(s.bufs, s.meta)
		if err != nil {
			return err
		}
		for _, m := range s.meta[:n] {
			if !m.Outgoing {
				continue
			}
			s.first = cmp.Or(s.first, m.KTime)
			s.last = max(s.last, m.KTime)
		}
		// Frames can arrive faster than they are read. So stop at the first one that is newer than
		// this call, or if the clock was set back.
		if n == 0 || s.meta[n-1].KTime > began || time.Now().UnixNano() < began {
			n, err := s.rx.Drops()
			s.lost += uint64(n)
			return err
		}
	}
}

// First returns when the first frame left, as of the last Poll, in nanoseconds of CLOCK_REALTIME.
// It returns 0 if none did.
func (s *Seam) First() int64 { return s.first }

// Last is the same for the latest frame.
func (s *Seam) Last() int64 { return s.last }

// Lost returns the number of frames that the Seam may have missed.
func (s *Seam) Lost() uint64 { return s.lost }

// Close closes the Seam's socket.
func (s *Seam) Close() error { return s.rx.Close() }
