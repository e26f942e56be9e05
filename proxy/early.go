package proxy

import (
	"slices"
	"time"

	"colod/compare"
)

// An early checkpoint saves two round trips: the primary's QEMU is asked to start it while
// msgCkptBegin, which announces the checkpoint to the other host's data path, is still in flight.
// That data path answers with msgCkptReady (wire.go). Two waits keep the order that the round trips
// would give:
//
//   - The secondary's relay holds back QEMU's request until the data path there has received
//     msgCkptBegin (AwaitBegin). Otherwise it would describe a secondary that the checkpoint has
//     replaced.
//   - The primary's data path ends the checkpoint only after msgCkptReady. Descriptors before that
//     mark come from the replaced secondary, and must never be compared with output of the new
//     epoch.

// IsDifference reports whether a checkpoint's reason is that the secondary's output differs. A
// client waits for such a checkpoint, and the secondary has just responded.
func IsDifference(reason string) bool {
	return slices.ContainsFunc(differences, func(r compare.Reason) bool { return r.String() == reason })
}

var differences = []compare.Reason{
	compare.ReasonPayload, compare.ReasonLength, compare.ReasonFlags, compare.ReasonOptions, compare.ReasonUnparsable,
}

// earlyCheckpoint is the primary's state for an early checkpoint.
type earlyCheckpoint struct {
	// n is the checkpoint that begins early, or 0.
	n uint64
	// unready is set from the beginning of that checkpoint until msgCkptReady arrives.
	unready bool
	// end completes or fails an EndCheckpoint that waits for msgCkptReady. It is nil if none waits.
	end func(error)
}

// finishWait handles msgCkptReady, or the error that keeps it from ever arriving.
func (e *earlyCheckpoint) finishWait(err error) {
	e.unready = e.unready && err != nil
	if end := e.end; end != nil {
		e.end = nil
		end(err)
	}
}

// BeginEarly makes the next Hold of checkpoint n complete as soon as the checkpoint is announced to
// the peer. The caller must make the secondary's relay wait for AwaitBegin.
func (p *Proxy) BeginEarly(n uint64) {
	p.postCall(func() {
		if p.pri != nil {
			p.pri.early.n = n
		}
	})
}

// endWhenReady ends checkpoint n once the peer has stopped describing the secondary's output from
// before that checkpoint.
func (p *Proxy) endWhenReady(n uint64, resume time.Time, reply func(error)) {
	switch r := p.pri; {
	case r == nil || !r.early.unready:
		reply(p.endCheckpoint(n, resume))
	case p.link == nil:
		reply(ErrLink)
	default:
		r.early.end = func(err error) {
			if err == nil {
				err = p.endCheckpoint(n, resume)
			}
			reply(err)
		}
	}
}

// beginWaiter is the secondary's state for an early checkpoint.
type beginWaiter struct {
	begun   uint64 // the newest checkpoint that has begun here
	awaited uint64 // the checkpoint that wake waits for
	wake    func() // called once when begun >= awaited; nil if nothing waits
}

func (w *beginWaiter) wakeIfBegun() {
	if wake := w.wake; wake != nil && w.begun >= w.awaited {
		w.wake = nil
		wake()
	}
}

// AwaitBegin calls begun once this secondary has begun checkpoint n. begun runs on the proxy's
// thread and must not block. It is not called if the proxy has another role, or gets one first.
func (p *Proxy) AwaitBegin(n uint64, begun func()) {
	p.postCall(func() {
		if s := p.sec; s != nil {
			s.waiter.awaited, s.waiter.wake = n, begun
			s.waiter.wakeIfBegun()
		}
	})
}
