package events

import (
	"cmp"
	"time"

	"colod/coordinator/pair"
	"colod/internal/site/health/timeline"
)

// This file finds the cause of a change for the narrator. Often only one host knows the cause and
// the other host writes the entry, so causes are also sent between the hosts.

func isRequest(ev pair.Event) bool {
	switch ev := ev.(type) {
	case pair.Ask:
		return true
	case pair.Received:
		_, ok := ev.Msg.(pair.Request)
		return ok
	}
	return false
}

// ExplainLoss returns why this host gives up its copy of the VM or refuses one, if msg is the first
// message of a session that says so. The other host writes the timeline's entry, but only this host
// knows the cause.
func (n *Narrator) ExplainLoss(m *pair.Machine, ev pair.Event, msg pair.Message) (session string, cause timeline.Cause) {
	switch msg := msg.(type) {
	case pair.PeerVMDied:
		session, cause = msg.Session, n.findLocalCause(m, ev)
		if n.drained && isRequest(ev) {
			cause = timeline.Drained
		}
	case pair.Refused:
		if m.Role() == pair.Secondary { // it refuses a move, and keeps its copy
			return "", ""
		}
		if session, cause = msg.Session, n.findLocalCause(m, ev); n.drained {
			cause = timeline.Drained
		}
	case pair.HandOver:
		session, cause = msg.Session, n.findLocalCause(m, ev)
		if msg.Check {
			n.offered = cause
			return "", ""
		}
		switch {
		case m.State() == pair.Switching && n.offered != "":
			cause = n.offered
		case cause != "":
		case m.State() == pair.Switching && !msg.Paused:
			cause = timeline.Crashed // the only fault that a timer or a status decides
		case m.Unreachable() != "":
			cause = timeline.NetworkLost
		case n.drained:
			cause = timeline.Drained
		default:
			cause = timeline.Request
		}
	}
	if cause == "" || n.givenIn == session {
		return "", ""
	}
	n.given, n.givenIn = cause, session
	return session, cause
}

// nameHoldUp returns the cause for a part that holds the VM back. It tells a part that is only slow
// from one that has failed.
func nameHoldUp(ev pair.HeldBack) timeline.Cause {
	switch {
	case !ev.IsSilent:
		return timeline.Sick
	case ev.By == pair.OtherDisk:
		return timeline.DiskFailed
	}
	return timeline.Hung
}

// findLocalCause returns what on this host ends its copy of the VM, or "".
func (n *Narrator) findLocalCause(m *pair.Machine, ev pair.Event) timeline.Cause {
	switch ev := ev.(type) {
	case pair.VMDied:
		return timeline.QEMUEnded
	case pair.VMChecked:
		return timeline.Hung
	case pair.HeldBack:
		return timeline.Sick
	case pair.VMHung:
		if ev.Slow {
			return timeline.Hung
		}
		return timeline.DiskFailed
	}
	switch {
	case m.HostEnds():
		return timeline.HostLeaves
	case n.reconfigured:
		return timeline.NewSettings
	case n.quitting:
		return timeline.DaemonStopped
	}
	return ""
}

// findCause returns why the event has begun a change, and on which host the cause arose.
func (n *Narrator) findCause(m *pair.Machine, ev pair.Event, a pair.Moved) (timeline.Cause, string) {
	if _, died := ev.(pair.VMDied); died {
		return timeline.QEMUEnded, n.Self
	}
	if isRequest(ev) || n.asked != "" {
		return cmp.Or(n.asked, timeline.Request), n.Self
	}
	if n.partner == "" {
		return "", ""
	}
	switch ev := ev.(type) {
	case pair.VMHung:
		return timeline.DiskFailed, n.partner
	case pair.HeldBack:
		return nameHoldUp(ev), n.partner
	case pair.SecondaryDeaf:
		return timeline.Hung, n.partner
	case pair.VMChecked: // it follows a broken stream
		return timeline.ReplicationLost, n.partner
	case pair.Received:
		switch msg := ev.Msg.(type) {
		case pair.PeerVMDied:
			return timeline.CopyEnded, n.partner
		case pair.COLOBroken:
			return timeline.Hung, n.partner
		case pair.HandOver: // of an earlier release, which sends no cause
			if msg.Paused {
				return timeline.Request, n.partner
			}
			return "", ""
		case pair.Status:
			if !m.HostEnds() {
				return timeline.DaemonRestarted, n.partner
			}
		}
	}
	_, swapped := ev.(pair.Swapped)
	switch local := n.findLocalCause(m, ev); {
	case n.from != "":
		return "", ""
	case local != "":
		return local, n.Self
	case a.From == pair.Switching:
		return timeline.MoveFailed, n.partner
	case a.From == pair.Idle:
		return timeline.QEMUEnded, n.Self
	case swapped:
		return timeline.Request, n.Self
	}
	return "", ""
}

// TakeCause takes the result of the other host's ExplainLoss.
func (n *Narrator) TakeCause(now time.Time, from, session string, cause timeline.Cause) {
	if n.copying.protection == (protection{session, from}) && !cause.IsFault() {
		n.copying.isCancelled = true
	}
	if from != n.partner || session != n.session || n.isTold || n.asked != "" {
		return
	}
	n.cause, n.causeHost, n.isTold = cause, from, true
	// With these causes the primary served clients until just now. A hang began at an unknown time.
	servedUntilNow := n.role == pair.Secondary && (cause == timeline.Request ||
		cause == timeline.HostLeaves || cause == timeline.Drained || cause == timeline.Sick ||
		cause == timeline.QEMUEnded)
	if servedUntilNow {
		n.since = now
	}
}

// TakeSilence must follow each PeerDown event. since is the time of that host's last heartbeat, or
// the zero time. No output leaves a protected VM without both hosts, so clients have waited since
// then. If a fact was held back for this call, TakeSilence returns it with its time.
func (n *Narrator) TakeSilence(host string, since time.Time) (f timeline.Fact, at time.Time, ok bool) {
	if n.held.Kind != "" && host == n.held.CauseHost {
		f, n.held, n.awaitsSilence = n.held, timeline.Fact{}, false
		if !since.IsZero() {
			f.Waited = n.heldAt.Sub(since)
		}
		return f, n.heldAt, true
	}
	if host == n.partner || n.partner == "" {
		n.awaitsSilence = false
	}
	if host == n.partner && n.session != "" && n.since.IsZero() && !n.isTold {
		n.since = since
	}
	return f, at, false
}
