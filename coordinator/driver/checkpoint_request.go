package driver

import (
	"time"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/driver/cadence/mode"
	"colod/coordinator/pair"
	"colod/proxy"
)

// This file decides when the driver asks the pair machine for a checkpoint, once output waits for
// one. That happens after a difference, and in epoch mode when the VM sends. The request is made at
// once, or after the wait of checkpoint_gather.go. checkpoint_early.go lists the related files.
//
// A checkpoint covers the output that the VM sent before it, which may then be released. A session
// (type protection) is the time in which one primary and one secondary belong together
// (sessions.go). The loop is the goroutine that runs the pair machine (loop.go).

// gathering is the state of a session's wait for the VM's answers to other clients.
type gathering struct {
	wait    *gatherWait // nil if there is no wait; any checkpoint ends it
	reason  string      // why the first output that waits needs a checkpoint
	written uint64      // qemuWork.Written at the end of the last checkpoint
}

// requestCover asks for a checkpoint that covers waiting output, so that the output can be
// released. It asks for none if a running checkpoint has yet to release its output. That checkpoint
// covers the waiting output too, because the data path's next epoch begins only with the release.
// Lost frames always get their own checkpoint, because they may be newer than the state that is
// being sent. It is called on the loop.
func (d *Driver) requestCover(reason string) {
	switch s := d.Sessions.present; {
	case s == nil || s.release == nil || reason == compare.ReasonLost.String():
		// The session has had no checkpoint yet, there is no session, or frames were lost.
		d.requestCheckpoint(reason)
	case !s.release.hasBegun, s.gathering.wait != nil:
		// A checkpoint that covers this output is running already, or is about to be requested.
	default:
		if proxy.IsDifference(reason) {
			d.clock.AnnounceCheckpoint()
		}
		work := d.measureWork(s)
		// A checkpoint hardly delays a VM that does not write, so a wait would gain nothing.
		if work.Written == s.gathering.written && !work.IsWriting && !work.IsSettingClock {
			d.requestCheckpoint(reason)
			return
		}
		s.gathering.wait = beginGatherWait(d.loop.now(), work, s.clocks.cost, d.Config().Checkpoint.MaxPause.D())
		s.gathering.reason = reason
		d.continueGathering(s, s.gathering.wait)
	}
}

// continueGathering polls the wait, and asks for the checkpoint when the wait is over. It does
// nothing if another checkpoint or a new session has ended the wait meanwhile.
func (d *Driver) continueGathering(s *protection, wait *gatherWait) {
	g := &s.gathering
	switch {
	case g.wait != wait || d.Sessions.present != s:
	case wait.Continues(d.loop.now(), d.measureWork(s)):
		time.AfterFunc(gatherPoll, func() { d.loop.box.post(func() { d.continueGathering(s, wait) }) })
	default:
		g.wait = nil
		d.requestCheckpoint(g.reason)
	}
}

// requestCheckpoint asks the pair machine for a checkpoint now. The event is pair.Diverged even if
// the reason is not a difference.
func (d *Driver) requestCheckpoint(reason string) {
	d.step(pair.Tick{Now: d.loop.now()})
	d.step(pair.Diverged{Reason: reason})
}

func (d *Driver) measureWork(s *protection) qemuWork {
	w := qemuWork{IsWriting: s.disks.Unanswered() != 0, IsSettingClock: d.clock.IsCorrecting()}
	if stream := s.disks.Stream(); stream != nil {
		w.Written = stream.Stats().Out
	}
	for _, card := range d.cards.Each() {
		open, _ := card.CountAnswers()
		w.Open += open
	}
	return w
}

// endsEpochsAtOutput reports whether the configuration leaves the length of epochs at its defaults.
// In a buffered epoch, any output then asks for a checkpoint, as a difference does in lockstep.
func endsEpochsAtOutput(p *config.Pair) bool {
	return p.Epoch.Interval.D() == mode.DefaultInterval && p.Epoch.LatencyBound == 0
}
