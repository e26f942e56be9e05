package proxy

import (
	"slices"
	"time"

	"colod/internal/frame"
)

// This file repeats the clients' TCP segments that QEMU may have discarded while it paused the
// primary for a checkpoint.

// Deaf records that the primary may have missed the input between two times: the request for a
// checkpoint, and QEMU's STOP. QEMU discards a frame that it reads from the tap while it pauses the
// VM (net/net.c, net_vm_change_state_handler; seen with QEMU 7.2). If its main loop is busy, that
// frame may have arrived milliseconds earlier. The client would retransmit it after 200 ms at the
// earliest.
//
// When the VM has resumed, the data path injects again those segments that the VM has not
// acknowledged. The VM treats any duplicate as a retransmission. Datagrams must not arrive twice,
// so they are held back instead (detour.go).
func (p *Proxy) Deaf(from, to time.Time) {
	if !from.IsZero() {
		p.missedFrom.Store(from.UnixNano())
		p.missedTo.Store(to.UnixNano())
	}
}

// maxLate bounds the input that is kept during one checkpoint, in bytes.
const maxLate = 1 << 20

// lateInput holds the segments that clients have sent since a checkpoint began; see Deaf.
type lateInput struct {
	mem    []byte      // the frames' bytes; at most maxLate
	frames []lateFrame // the unacknowledged frames, in order of arrival
}

// lateFrame is one segment in a lateInput.
type lateFrame struct {
	ktime int64         // when it arrived, by the wall clock
	from  int           // its start in lateInput.mem
	to    int           // its end there
	flow  frame.FlowKey // its connection
	end   frame.Num     // the sequence number after it
}

func (l *lateInput) clear() { l.mem, l.frames = l.mem[:0], l.frames[:0] }

// keepSegment copies a frame if it is a segment that the client would have to retransmit.
func (l *lateInput) keepSegment(ktime int64, buf []byte, pd *frame.Parsed) {
	if pd.Kind != frame.KindTCP || pd.SegEnd() == pd.Seq || len(l.mem)+len(buf) > maxLate {
		return
	}
	at := len(l.mem)
	l.mem = append(l.mem, buf...)
	l.frames = append(l.frames, lateFrame{ktime, at, len(l.mem), pd.Key(false), pd.SegEnd()})
}

// dropAcknowledged forgets the segments that pd, a frame of the VM, acknowledges.
func (l *lateInput) dropAcknowledged(pd *frame.Parsed) {
	if len(l.frames) == 0 || pd.Kind != frame.KindTCP || pd.Flags&frame.ACK == 0 {
		return
	}
	flow := pd.Key(true)
	l.frames = slices.DeleteFunc(l.frames, func(f lateFrame) bool {
		return f.flow.PeerPort == flow.PeerPort && f.flow == flow && pd.Ack.AtLeast(f.end)
	})
}

// replayMissed injects into the resumed VM the segments that QEMU may have dropped.
func (l *lateInput) replayMissed(p *Proxy) {
	from, to := p.missedFrom.Swap(0), p.missedTo.Load()
	if from == 0 || len(l.frames) == 0 {
		return
	}
	if err := p.openTapTX(); err != nil {
		p.few.Warn().Err(err).Msg("cannot replay the input that the VM may have missed during a checkpoint")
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
