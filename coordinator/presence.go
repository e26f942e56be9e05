package coordinator

import (
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/health/timeline"
	"colod/internal/util/coarse"
)

// This file writes into the timeline when a host or the witness is lost, and when it returns.

// aliveEvery is how often the daemon renews the time of its alive file. A host that dies writes no
// last entry, and the other host may die with it. So the file's time shows when the daemon was last
// alive. The daemon removes the file when it ends in order.
const aliveEvery = 500 * time.Millisecond

// returnWait is how long a host that has connected gets to record its own return.
const returnWait = 3 * time.Second

func (t *sharedTimeline) findAliveFile() string {
	return filepath.Join(t.node.cfg.StateDir, "events", "alive")
}

// findPresence returns the newest entry that records a host's loss, stop or return.
func (t *sharedTimeline) findPresence(host string) timeline.Entry {
	return t.book.FindLast(func(e *timeline.Entry) bool { return e.About == host && e.VM == "" })
}

// isAway reports whether the timeline says that a host has gone, and not yet that it is back.
func (t *sharedTimeline) isAway(host string) bool {
	last := t.findPresence(host)
	return last.Kind == timeline.HostDown || last.Kind == timeline.HostStopped
}

func (t *sharedTimeline) recordHost(at time.Time, kind timeline.Kind, host string) {
	t.book.Record(at, timeline.Fact{Kind: kind, Host: host, About: host})
}

// recordStart records the loss of this host if the previous daemon has not ended in order, and then
// that the host is back.
func (t *sharedTimeline) recordStart() {
	self := t.node.cfg.Node
	if st, err := os.Stat(t.findAliveFile()); err == nil && !t.isAway(self) {
		t.recordHost(st.ModTime(), timeline.HostDown, self)
	}
	if t.isAway(self) {
		t.recordHost(time.Now(), timeline.HostBack, self)
	}
	// the supervision reports a state_dir that takes no writes
	_ = os.WriteFile(t.findAliveFile(), nil, 0o600)
}

// keepAlive renews the time of the alive file until the daemon ends.
func (t *sharedTimeline) keepAlive() {
	for {
		select {
		case <-t.node.ctx.Done():
			return
		case now := <-coarse.After(aliveEvery):
			_ = os.Chtimes(t.findAliveFile(), now, now)
		}
	}
}

// recordStop records that this daemon is being stopped. It must be called while the other hosts are
// still connected, so that they do not take the stop for a fault.
func (t *sharedTimeline) recordStop() {
	self := t.node.cfg.Node
	f := timeline.Fact{Kind: timeline.HostStopped, Host: self, About: self, Cause: timeline.Request}
	if t.node.hostEnds.Load() != nil {
		f.Cause, f.CauseHost = timeline.HostLeaves, self
	}
	t.book.Record(time.Now(), f)
	_ = os.Remove(t.findAliveFile())
}

// recordLoss records that another host has stopped answering. It may wait for the heartbeat
// process.
func (t *sharedTimeline) recordLoss(host string, at time.Time) {
	if t.node.ctx.Err() != nil || t.isAway(host) || t.node.IsCutOff(host) {
		return
	}
	if last := (driverNetwork{t.node}).FindLastHeartbeat(host); !last.IsZero() && last.Before(at) {
		at = last
	}
	t.recordHost(at, timeline.HostDown, host)
}

// recordReturn records the return of another host that does not record it itself. Such a host does
// not know that it was missed, because it was only cut off, or has lost its events.
func (t *sharedTimeline) recordReturn(host string, at time.Time) {
	select {
	case <-t.node.ctx.Done():
	case <-time.After(returnWait):
		last := t.findPresence(host)
		if t.isAway(host) && last.Time.Before(at) && t.node.Connected(host) {
			t.recordHost(at, timeline.HostBack, host)
		}
	}
}

// recordWitness records whether this host can use the witness, if that has changed. problem is
// empty if it can.
func (t *sharedTimeline) recordWitness(at time.Time, problem string) {
	f := timeline.Fact{Kind: timeline.WitnessBack, Host: t.node.cfg.Node, About: timeline.Witness}
	last := t.book.FindLast(func(e *timeline.Entry) bool { return e.About == f.About && e.Host == f.Host })
	if problem != "" {
		f.Kind, f.Detail = timeline.WitnessDown, problem
	}
	// Record only a change, and nothing while the daemon ends, which cancels its requests.
	if (last.Kind == timeline.WitnessDown) != (problem != "") && t.node.ctx.Err() == nil {
		t.book.Record(at, f)
	}
}
