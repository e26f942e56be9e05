package events

import (
	"os"
	"time"

	"colod/coordinator/health/timeline"
	"colod/internal/util/coarse"
)

// This file writes into the timeline, the list that colod events shows, when a host or the witness
// is lost, and when it returns.

// aliveEvery is how often the daemon renews the time of its alive file. A host that dies writes no
// last entry, and the other host may die with it. So the file's time shows when the daemon was last
// alive. The daemon removes the file when it ends in order.
const aliveEvery = 500 * time.Millisecond

// returnWait is how long a host that has connected gets to record its own return.
const returnWait = 3 * time.Second

// findPresence returns the newest entry that records a host's loss, stop or return.
func (t *Shared) findPresence(host string) timeline.Entry {
	return t.FindLast(func(e *timeline.Entry) bool { return e.About == host && e.VM == "" })
}

// isAway reports whether the timeline says that a host has gone, and not yet that it is back.
func (t *Shared) isAway(host string) bool {
	last := t.findPresence(host)
	return last.Kind == timeline.HostDown || last.Kind == timeline.HostStopped
}

// HasLeft reports whether the timeline says that the host's daemon was stopped in order.
func (t *Shared) HasLeft(host string) bool { return t.findPresence(host).Kind == timeline.HostStopped }

func (t *Shared) recordHost(at time.Time, kind timeline.Kind, host string) {
	t.Record(at, timeline.Fact{Kind: kind, Host: host, About: host})
}

// RecordStart records the loss of this host if the previous daemon has not ended in order, and then
// that the host is back.
func (t *Shared) RecordStart() {
	self := t.host
	if st, err := os.Stat(t.aliveFile); err == nil && !t.isAway(self) {
		t.recordHost(st.ModTime(), timeline.HostDown, self)
	}
	if t.isAway(self) {
		t.recordHost(time.Now(), timeline.HostBack, self)
	}
	// the supervision reports a state_dir that takes no writes
	_ = os.WriteFile(t.aliveFile, nil, 0o600)
}

// KeepAlive renews the time of the alive file until the daemon ends.
func (t *Shared) KeepAlive() {
	for {
		select {
		case <-t.ctx.Done():
			return
		case now := <-coarse.After(aliveEvery):
			_ = os.Chtimes(t.aliveFile, now, now)
		}
	}
}

// RecordStop records that this daemon is being stopped. It must be called while the other hosts are
// still connected, so that they do not take the stop for a fault. hostLeaves says that the whole
// host is shutting down.
func (t *Shared) RecordStop(hostLeaves bool) {
	self := t.host
	f := timeline.Fact{Kind: timeline.HostStopped, Host: self, About: self, Cause: timeline.Request}
	if hostLeaves {
		f.Cause, f.CauseHost = timeline.HostLeaves, self
	}
	t.Record(time.Now(), f)
	_ = os.Remove(t.aliveFile)
}

// RecordLoss records that another host has stopped answering. It may wait for the heartbeat
// process.
func (t *Shared) RecordLoss(host string, at time.Time) {
	if t.ctx.Err() != nil || t.isAway(host) || t.peers.IsCutOff(host) {
		return
	}
	if last := t.peers.FindLastHeartbeat(host); !last.IsZero() && last.Before(at) {
		at = last
	}
	t.recordHost(at, timeline.HostDown, host)
}

// RecordReturn records the return of another host that does not record it itself. Such a host does
// not know that it was missed, because it was only cut off, or has lost its events.
func (t *Shared) RecordReturn(host string, at time.Time) {
	select {
	case <-t.ctx.Done():
	case <-time.After(returnWait):
		last := t.findPresence(host)
		if t.isAway(host) && last.Time.Before(at) && t.peers.Connected(host) {
			t.recordHost(at, timeline.HostBack, host)
		}
	}
}

// RecordWitness records whether this host can use the witness, if that has changed. problem is
// empty if it can.
func (t *Shared) RecordWitness(at time.Time, problem string) {
	f := timeline.Fact{Kind: timeline.WitnessBack, Host: t.host, About: timeline.Witness}
	last := t.FindLast(func(e *timeline.Entry) bool { return e.About == f.About && e.Host == f.Host })
	if problem != "" {
		f.Kind, f.Detail = timeline.WitnessDown, problem
	}
	// Record only a change, and nothing while the daemon ends, which cancels its requests.
	if (last.Kind == timeline.WitnessDown) != (problem != "") && t.ctx.Err() == nil {
		t.Record(at, f)
	}
}
