package proxy

import (
	"slices"
	"time"

	"colod/internal/frame"
)

// Deaf says that the primary's guest may have missed input that came between these times: the request for a checkpoint, and QEMU's STOP.
// QEMU discards a frame that it reads from the tap while it stops the guest (net/net.c, net_vm_change_state_handler; seen with QEMU 7.2).
// If its main loop is busy, that frame may have come milliseconds before. The client would send it again after 200 ms at the earliest.
//
// Once the guest runs, the data path gives it those segments again that it has not acknowledged. It takes any that it has for
// retransmissions. Datagrams are not given again, because the guest might answer twice.
func (p *Proxy) Deaf(from, to time.Time) {
	if !from.IsZero() {
		p.deafFrom.Store(from.UnixNano())
		p.deafTo.Store(to.UnixNano())
	}
}

// maxLate bounds the input of one checkpoint that is kept, in bytes.
const maxLate = 1 << 20

// lateInput is what clients have sent since a checkpoint was begun and may have to be given again.
type lateInput struct {
	mem    []byte
	frames []lateFrame
}

type lateFrame struct {
	ktime    int64
	from, to int // in mem
	flow     frame.FlowKey
	end      frame.Num // of the segment
}

func (l *lateInput) clear() { l.mem, l.frames = l.mem[:0], l.frames[:0] }

// keepSegment copies a segment that the client would have to send again.
func (l *lateInput) keepSegment(ktime int64, buf []byte, pd *frame.Parsed) {
	if pd.Kind != frame.KindTCP || pd.SegEnd() == pd.Seq || len(l.mem)+len(buf) > maxLate {
		return
	}
	at := len(l.mem)
	l.mem = append(l.mem, buf...)
	l.frames = append(l.frames, lateFrame{ktime, at, len(l.mem), pd.Key(false), pd.SegEnd()})
}

// dropAcknowledged takes a frame of the guest's, and forgets the segments that it acknowledges.
func (l *lateInput) dropAcknowledged(pd *frame.Parsed) {
	if len(l.frames) == 0 || pd.Kind != frame.KindTCP || pd.Flags&frame.ACK == 0 {
		return
	}
	flow := pd.Key(true)
	l.frames = slices.DeleteFunc(l.frames, func(f lateFrame) bool {
		return f.flow.PeerPort == flow.PeerPort && f.flow == flow && pd.Ack.AtLeast(f.end)
	})
}

// replayMissed gives the guest, which runs again, what QEMU may have thrown away.
func (l *lateInput) replayMissed(p *Proxy) {
	from, to := p.deafFrom.Swap(0), p.deafTo.Load()
	if from == 0 || len(l.frames) == 0 {
		return
	}
	if err := p.openTapTX(); err != nil {
		p.few.Warn().Err(err).Msg("give the guest input again")
		return
	}
	for _, f := range l.frames {
		if f.ktime >= from && f.ktime <= to {
			p.tapTX.add(nil, l.mem[f.from:f.to], nil)
			p.stats.Replayed++
		}
	}
	p.tapTX.flush(p)
	l.clear()
}
