package proxy

import (
	"slices"
	"time"

	"colod/compare"
)

// An early checkpoint saves two round trips: the primary's QEMU is asked for it while the mark
// "begin" is still on its way. Two waits keep the order that the round trips gave:
//
//   - The secondary's relay keeps QEMU's request until the data path there has that mark
//     (AwaitBegin). Otherwise it would describe a guest that has been replaced.
//   - The primary's data path ends the checkpoint only after the mark "ready". Descriptors before
//     that mark are of the replaced guest, and must never meet output of the new epoch.

// IsDifference reports whether the reason of a checkpoint is output of the secondary that differs.
// Only such a checkpoint should begin early: a client waits for it, and the secondary has just
// answered. After a silence the primary's guest would be paused for as long as the secondary lags.
func IsDifference(reason string) bool {
	return slices.ContainsFunc(differences, func(r compare.Reason) bool { return r.String() == reason })
}

var differences = []compare.Reason{
	compare.ReasonPayload, compare.ReasonLength, compare.ReasonFlags, compare.ReasonOptions, compare.ReasonUnparsable,
}

// earlyCheckpoint is the primary's side.
type earlyCheckpoint struct {
	n       uint64      // the checkpoint that begins early; 0: none
	unready bool        // it has begun, and the mark "ready" has not come
	end     func(error) // ends it when that mark comes, or fails it
}

// finishWait takes the mark "ready", or the reason why it will never come.
func (e *earlyCheckpoint) finishWait(err error) {
	e.unready = e.unready && err != nil
	if end := e.end; end != nil {
		e.end = nil
		end(err)
	}
}

// BeginEarly makes the next Hold of checkpoint n answer as soon as the peer's mark is sent. The
// caller must have the secondary's relay wait for AwaitBegin.
func (p *Proxy) BeginEarly(n uint64) {
	p.postCall(func() {
		if p.pri != nil {
			p.pri.early.n = n
		}
	})
}

// endWhenReady ends checkpoint n once the peer has stopped describing its former guest.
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

// beginWaiter is the secondary's side.
type beginWaiter struct {
	begun   uint64 // the newest checkpoint whose mark has come
	awaited uint64
	wake    func()
}

func (w *beginWaiter) wakeIfBegun() {
	if wake := w.wake; wake != nil && w.begun >= w.awaited {
		w.wake = nil
		wake()
	}
}

// AwaitBegin calls begun, on the proxy's thread, once this secondary has begun checkpoint n. It
// must not block. It is not called if the proxy has another role, or gets one first.
func (p *Proxy) AwaitBegin(n uint64, begun func()) {
	p.postCall(func() {
		if s := p.sec; s != nil {
			s.waiter.awaited, s.waiter.wake = n, begun
			s.waiter.wakeIfBegun()
		}
	})
}
