package events

import (
	"cmp"
	"time"

	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
)

// This file finds the cause of a change for the narrator. Often only one host knows the cause and
// the other host writes the entry, so causes are also sent between the hosts.
//
// The Narrator (narrator.go) turns the steps of a VM's pair machine into facts for the timeline. A
// "change" ends with the VM running unprotected on this host, as after a takeover or the loss of
// the secondary. A session is the life of one secondary, and the partner is its other host.
//
// For example, the secondary's host is drained, and ends its copy. The primary's host sees only
// that the copy has ended (CopyEnded). But ExplainLoss on the drained host returns Drained, and
// TakeCause on the primary's host stores that cause for the entry.
//
// Names from other files:
//   - The cause Sick means that a host was too slow, Hung that a copy stopped responding, and
//     Crashed that the VM's operating system crashed.
//   - The event HeldBack says that a part of a host, such as its disk, makes the VM wait far too
//     long. QEMUHung says that QEMU hangs or has a disk error. SecondaryDeaf says that the secondary
//     sends no output although checkpoints complete.
//   - n.asked is set if a snapshot or a repair has asked the primary to give up its secondary.
//   - n.from is the former primary's host, if this host takes the VM from another one.
//   - n.since is the time since which clients have waited, and n.isTold says that the partner has
//     sent a cause.
//   - n.given is the cause that ExplainLoss returned last, and n.givenIn is its session.

// isRequest reports whether an event is an operator's request, made on this or on another host.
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
	case pair.PeerQEMUDied:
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
		// A check only asks whether the other host could take over. Keep the cause for the
		// hand-over that may follow.
		if msg.Check {
			n.offered = cause
			return "", ""
		}
		switch {
		case m.State() == pair.Switching && n.offered != "":
			// This hand-over follows a check, whose event had the cause.
			cause = n.offered
		case cause != "": // findLocalCause has found it
		case m.State() == pair.Switching && !msg.Paused:
			// A hand-over without Paused follows a fault. The event has named no fault, so it is a
			// crash, which is the only fault that a timer or a status decides.
			cause = timeline.Crashed
		case m.Unreachable() != "": // clients cannot reach the VM on this host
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
	case pair.QEMUDied:
		return timeline.QEMUEnded
	case pair.QEMUChecked:
		return timeline.Hung
	case pair.HeldBack:
		return timeline.Sick
	case pair.QEMUHung:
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
	if _, died := ev.(pair.QEMUDied); died {
		return timeline.QEMUEnded, n.Self
	}
	if isRequest(ev) || n.asked != "" {
		return cmp.Or(n.asked, timeline.Request), n.Self
	}
	if n.partner == "" {
		return "", ""
	}
	switch ev := ev.(type) {
	case pair.QEMUHung:
		return timeline.DiskFailed, n.partner
	case pair.HeldBack:
		return nameHoldUp(ev), n.partner
	case pair.SecondaryDeaf:
		return timeline.Hung, n.partner
	case pair.QEMUChecked: // it follows a broken stream
		return timeline.ReplicationLost, n.partner
	case pair.Received:
		switch msg := ev.Msg.(type) {
		case pair.PeerQEMUDied:
			return timeline.CopyEnded, n.partner
		case pair.COLOBroken:
			return timeline.Hung, n.partner
		case pair.HandOver: // the partner's notice replaces this cause: see TakeCause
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
		// This host takes over from another host. The cases below are for a primary that stays
		// here.
		return "", ""
	case local != "":
		return local, n.Self
	case a.From == pair.Switching:
		// The VM was to move to the partner, and stays here.
		return timeline.MoveFailed, n.partner
	case a.From == pair.Idle:
		// This host starts the VM again, without a request.
		return timeline.QEMUEnded, n.Self
	case swapped:
		return timeline.Request, n.Self
	}
	return "", ""
}

// TakeCause takes the cause that the host from has sent, which is the result of its ExplainLoss.
func (n *Narrator) TakeCause(now time.Time, from, session string, cause timeline.Cause) {
	// n.copying is the last copy of the VM to a secondary. If the other host ends that copy on
	// purpose, the copy must not count as a failed one (endCopy).
	if n.copying.protection == (protection{session, from}) && !cause.IsFault() {
		n.copying.isCancelled = true
	}
	// Ignore a cause that is not about the present secondary's session. The first cause that was
	// sent stays, and so does that of an operation on this host.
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
// then.
//
// The change may end before this call. endChange then keeps its fact in n.held, and TakeSilence
// adds the clients' wait, and returns the fact with its time.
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
	// The takeover is still to come. Keep the time for endChange, unless the partner has sent a
	// cause, or the time is known already.
	if host == n.partner && n.session != "" && n.since.IsZero() && !n.isTold {
		n.since = since
	}
	return f, at, false
}
