package driver

import (
	"time"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/mode"
	"colod/coordinator/pair"
)

// gathering is a session's wait for the answers to other clients.
type gathering struct {
	wait    *gatherWait // nil if there is none. Any checkpoint ends it
	reason  string      // of the first output that waits
	written uint64      // gather.Work.Written at the end of the last checkpoint
}

// requestCover asks for a checkpoint for output that waits, unless a running checkpoint has yet
// to release its output. That one covers it, because the data path's next epoch begins only with the
// release. Lost frames always get their own, because they may be newer than the state. It is called on
// the loop.
func (d *Driver) requestCover(reason string) {
	switch s := d.Sessions.present; {
	case s == nil || s.release == nil || reason == compare.ReasonLost.String():
		d.requestCheckpoint(reason)
	case !s.release.hasBegun, s.gathering.wait != nil:
	default:
		work := d.measureWork(s)
		if work.Written == s.gathering.written && !work.IsWriting { // a checkpoint hardly holds up a guest that does not write
			d.requestCheckpoint(reason)
			return
		}
		s.gathering.wait = beginGatherWait(d.loop.now(), work, s.clocks.cost, d.Config().Checkpoint.MaxPause.D())
		s.gathering.reason = reason
		d.continueGathering(s, s.gathering.wait)
	}
}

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

func (d *Driver) requestCheckpoint(reason string) {
	d.step(pair.Tick{Now: d.loop.now()})
	d.step(pair.Diverged{Reason: reason})
}

func (d *Driver) measureWork(s *protection) vmWork {
	w := vmWork{IsWriting: s.disks.Unanswered() != 0}
	if stream := s.disks.Stream(); stream != nil {
		w.Written = stream.Stats().Out
	}
	for _, card := range d.cards.Each() {
		open, _ := card.CountAnswers()
		w.Open += open
	}
	return w
}

// endsEpochsAtOutput reports whether nobody has chosen the epochs' length. Output then asks for a
// checkpoint as a difference does.
func endsEpochsAtOutput(p *config.Pair) bool {
	return p.Epoch.Interval.D() == mode.DefaultInterval && p.Epoch.LatencyBound == 0
}
