package events

import (
	"cmp"
	"time"

	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
)

// This file derives the facts for the timeline from the steps of a VM's pair machine. It has no
// clock and no I/O, and decides by states and types of events, not by the wording of reasons.
//
// Each fact has one author: the host that runs the VM afterwards, or that ran it last.
//
// The pair machine (package pair) decides what this host does with the VM. A host becomes an
// unprotected primary in three states: Claiming (it asks the witness for the ownership record),
// Promoting, and Unprotected. This file calls that a "change". A session is the life of one secondary, and
// the partner is the other host of that session.

// Narrator follows one VM on one host.
type Narrator struct {
	VM, Self string
	// HasLeft reports whether colod on a host was stopped on purpose, which leaves its VMs running.
	HasLeft func(host string) bool

	role    pair.Role      // before the current step
	record  witness.Record // the ownership record before the current step
	deleted bool           // the VM was deleted before the current step

	protection
	change

	copying attempt

	given    timeline.Cause // why this host last gave up its copy
	offered  timeline.Cause // why this host last asked whether the other can take over
	givenIn  string         // the session of the copy that given is about
	quitting bool           // the VM's driver is ending, as when colod stops
	drained  bool           // this host is drained
	saving   bool           // the VM's memory is being saved for a snapshot
	// lostOn is the host that was to run the VM when this colod started. It is cleared when the VM
	// is seen to run or to be off.
	lostOn       string
	reconfigured bool      // colod quits because the VM's settings have changed
	failedCopies int       // in a row
	startFailed  bool      // a failed start was reported, and no start has succeeded since
	stopping     bool      // the power button was pressed
	restart      string    // why the VM is being restarted; "" if it is not
	paused       bool      // an operator's pause is known, and needs no further fact
	pressedAt    time.Time // when the power button was pressed
	givenUp      int       // the pair machine's count of failed shutdowns after the last step
	resetAt      time.Time // when the VM was last reset or booted
	// resetKind says why the next reset is expected: Reset for a request, Note for a crash, and ""
	// if none is expected.
	resetKind timeline.Kind
	facts     []timeline.Fact // of the current step

	// The fact in held waits for TakeSilence, which adds how long clients have waited.
	awaitsSilence bool
	held          timeline.Fact
	heldAt        time.Time
}

// protection is the session in which the VM is protected, or was until the change under way.
type protection struct{ session, partner string }

// attempt is the last copy of the VM to a secondary.
type attempt struct {
	protection
	isCancelled bool // a request on either host ends it
}

// change is what is known about the transition from a settled state to Unprotected, in which the VM runs
// unprotected on this host.
type change struct {
	cause     timeline.Cause
	causeHost string         // the host on which the cause arose
	isTold    bool           // the host where the cause arose has sent it
	since     time.Time      // since when no output has left the VM; zero if that is not known
	from      string         // the former primary's host, if it is another one
	booted    bool           // a new QEMU was launched as primary, so the VM's memory is new
	adopted   bool           // another program has started that QEMU
	asked     timeline.Cause // of the operation that has asked to give the secondary up
	blocked   bool           // it was reported that the change waits for the witness
}

// sameReset is the time within which resets count as one, because the firmware answers a reset with
// a second one.
const sameReset = 5 * time.Second

// Step takes an event that the pair machine has just handled, and the resulting actions. It returns
// the new facts, which are valid until the next call.
func (n *Narrator) Step(now time.Time, m *pair.Machine, ev pair.Event, actions []pair.Action) []timeline.Fact {
	n.facts = n.facts[:0]
	n.observe(now, m, ev)
	if givenUp := m.FailedShutdowns(); givenUp != n.givenUp {
		n.givenUp, n.stopping = givenUp, false // a later end of QEMU is not due to that request
	}
	hasNote := false
	for _, a := range actions {
		switch a := a.(type) {
		case pair.Moved:
			n.follow(now, m, ev, a)
			n.role = a.Role
		case pair.Swap:
			// A primary that gives up its secondary changes its state only once it has won the swap
			// of the ownership record, so the cause is noted now.
			isProtected := m.State() == pair.Protected || m.State() == pair.Checkpointing
			if isProtected && a.Next.Secondary == "" && n.cause == "" {
				n.cause, n.causeHost = n.findCause(m, ev, pair.Moved{From: m.State()})
			}
		case pair.LaunchQEMU:
			n.booted = !a.Incoming
		case pair.PowerDown:
			if !n.stopping {
				n.stopping, n.pressedAt = true, now
			}
		case pair.Wished:
			// The VM may have ignored the power button. A shutdown after the restart request has
			// ended is then the VM's own.
			isAwaited := n.restart == "" || a.View.Phase == restart.Ending || a.View.Wish.Stage == restart.Cancelled
			n.stopping, n.restart = n.stopping && isAwaited, a.View.Why
			n.copying.isCancelled = n.copying.isCancelled || a.View.Phase == restart.Ending
		case pair.Note:
			hasNote = true
		case pair.KeepCrash:
			if n.role == pair.Primary { // after a dump, the VM resets itself
				n.resetKind = timeline.Note
			}
		case pair.ResetVM:
			n.resetKind = timeline.Reset
			// A reset that follows a note in the same step is due to a crash, and not to a request.
			if hasNote {
				n.resetKind = timeline.Note
			}
		case pair.Maintained:
			// Report only an operator's request on this host, which has Rev 0. Any other Rev is a
			// stored state that the driver gives back after a restart.
			if ask, ok := ev.(pair.Ask); ok && ask.Rev == 0 && a.On {
				n.tell(timeline.Fact{Kind: timeline.TakeoversOff})
			} else if ok && ask.Rev == 0 {
				n.tell(timeline.Fact{Kind: timeline.TakeoversOn})
			}
		}
	}
	n.followPause(m, ev)
	n.followRecord(m, ev)
	return n.facts
}

// tell adds a fact to the result of the current step.
func (n *Narrator) tell(f timeline.Fact) {
	f.VM, f.Host = n.VM, cmp.Or(f.Host, n.Self)
	n.facts = append(n.facts, f)
}

// observe handles the events that matter even without a change of state.
func (n *Narrator) observe(now time.Time, m *pair.Machine, ev pair.Event) {
	switch ev := ev.(type) {
	case pair.Quit:
		n.quitting, n.reconfigured = true, n.reconfigured || ev.Reconfigured
	case pair.PeerDown: // maintenance may hold the takeover back
		if ev.Peer == n.partner && n.cause == "" {
			n.cause, n.causeHost, n.awaitsSilence = timeline.HostLost, ev.Peer, true
		}
		// The lost host ran the VM unprotected, so no secondary can take over. The VM is not
		// missing if only colod was stopped, here or there.
		if r := m.Record(); r.Primary == ev.Peer && !r.Ended && r.Secondary == "" && !n.quitting && !n.HasLeft(ev.Peer) {
			n.tell(timeline.Fact{Kind: timeline.Missing, Cause: timeline.HostLost, CauseHost: ev.Peer})
		}
	case pair.Swapped:
		// A protected VM's change waits, because the witness has not confirmed the new ownership
		// record. Report that once.
		if m.State() == pair.Claiming && n.session != "" && !n.blocked && (ev.Outcome == pair.SwapFailed || ev.Outcome == pair.SwapUnknown) {
			n.blocked = true
			n.tell(timeline.Fact{Kind: timeline.Blocked, Cause: n.cause, CauseHost: n.causeHost})
		}
	case pair.Saving:
		n.saving = ev.On
	case pair.Ask:
		switch {
		case ev.Op == pair.OpDrain:
			n.drained = ev.On
		case ev.Op != pair.OpAlone || n.session == "" || n.role != pair.Primary:
			// Only a request that a primary give up its secondary (OpAlone) is the cause of a
			// change.
		case n.saving:
			n.asked = timeline.Snapshot
		default:
			n.asked = timeline.Repair
		}
	case pair.QEMULaunched:
		n.adopted = ev.Outside
		if ev.Err != "" && n.role == pair.Primary && !n.startFailed {
			n.startFailed = true
			n.tell(timeline.Fact{Kind: timeline.StartFailed, Detail: ev.Err})
		}
	case pair.GuestReset:
		switch {
		case m.Role() != pair.Primary:
		case n.resetKind == timeline.Note:
			n.tell(timeline.Fact{Kind: timeline.Rebooted, Cause: timeline.Crashed, CauseHost: n.Self})
		case n.resetKind == timeline.Reset:
			n.tell(timeline.Fact{Kind: timeline.Reset, Cause: timeline.Request})
		case now.Sub(n.resetAt) > sameReset:
			n.tell(timeline.Fact{Kind: timeline.Rebooted})
		}
		n.resetAt, n.resetKind = now, ""
	}
}

// follow handles a change of the pair machine's state.
func (n *Narrator) follow(now time.Time, m *pair.Machine, ev pair.Event, a pair.Moved) {
	// The primary's copy to a new secondary has ended without protecting the VM.
	if a.From == pair.Syncing && n.role == pair.Primary && a.Role == pair.Primary && a.To != pair.Protected {
		n.endCopy(m, ev)
	}
	switch a.To {
	case pair.Syncing:
		n.copying, n.lostOn = attempt{protection: protection{m.Session(), m.Partner()}}, ""
	case pair.Protected:
		// Protection begins only with the end of a copy. Each checkpoint returns to this state too.
		if a.From != pair.Syncing {
			return
		}
		n.protection, n.change, n.failedCopies, n.given = protection{m.Session(), m.Partner()}, change{}, 0, ""
		if a.Role == pair.Primary {
			n.tell(timeline.Fact{Kind: timeline.Protected, Host: n.partner})
		}
	case pair.Claiming, pair.Promoting:
		n.beginChange(m, ev, a)
	case pair.Unprotected:
		if a.From == pair.Promoting {
			n.endChange(now, m)
		}
	case pair.Stopped:
		if n.role == pair.Primary {
			f := n.describeStop(ev, a.Reason)
			// The shutdown counts as downtime, unless the VM ignored the button and kept serving.
			if n.stopping && f.Cause != timeline.KilledLate {
				f.Ending = now.Sub(n.pressedAt)
			}
			n.tell(f)
		}
		n.forget()
	case pair.Idle:
		// If the ownership record names a secondary, that host takes over and writes the entry. The
		// exception is a VM that is shut down with its host while the witness is unreachable: its
		// record still names a secondary that is gone.
		endsWithHost := n.stopping && m.HostEnds() && (a.From == pair.Unprotected || a.From == pair.Claiming)
		if r := m.Record(); endsWithHost || n.role == pair.Primary && r.Primary == n.Self && r.Secondary == "" {
			n.tell(timeline.Fact{Kind: timeline.Down, Cause: n.findLocalCause(m, ev), CauseHost: n.Self})
			n.forget()
		}
	case pair.Ready, pair.Fenced:
		n.forget()
	}
}

// forget drops what is known of the VM's last run on this host.
func (n *Narrator) forget() {
	n.protection, n.change, n.stopping, n.paused, n.resetKind = protection{}, change{}, false, false, ""
	n.failedCopies = 0
}

// endCopy reports first copies that fail repeatedly. A copy that was given up on purpose is no
// failure.
func (n *Narrator) endCopy(m *pair.Machine, ev pair.Event) {
	_, died := ev.(pair.QEMUDied)
	isExcused := n.copying.isCancelled || n.quitting || n.stopping || died ||
		isRequest(ev) || m.HostEnds()
	if isExcused {
		return
	}
	// Only the second failure in a row is reported. A single failure is common while the other host
	// is still starting.
	if n.failedCopies++; n.failedCopies == 2 {
		n.tell(timeline.Fact{Kind: timeline.CopyFailed, Host: n.copying.partner})
	}
}

// beginChange notes which host had the VM, and what made this host claim or start it.
func (n *Narrator) beginChange(m *pair.Machine, ev pair.Event, a pair.Moved) {
	r := m.Record()
	if a.To == pair.Claiming && r.Primary != n.Self && !r.Ended {
		n.from = r.Primary
	}
	// A new colod has found its primary's QEMU running, and the ownership record still names a
	// secondary. That secondary is lost through the restart of colod.
	if a.From == pair.Idle && n.session == "" && n.from == "" && r.Secondary != "" && m.HasQEMU() {
		n.partner, n.cause, n.causeHost = r.Secondary, timeline.DaemonRestarted, n.Self
	}
	if n.cause == "" && a.From != pair.Claiming {
		n.cause, n.causeHost = n.findCause(m, ev, a)
	}
}

// endChange reports how the VM came to run unprotected on this host.
func (n *Narrator) endChange(now time.Time, m *pair.Machine) {
	other := cmp.Or(n.from, n.partner)
	// If the other host is gone by now, its loss explains a broken stream, or an unknown cause.
	if other != "" && !m.PeerUp(other) && (n.cause == "" || n.cause == timeline.ReplicationLost) {
		n.cause, n.causeHost = timeline.HostLost, other
	}
	f := timeline.Fact{Cause: n.cause, CauseHost: n.causeHost}
	// The clients' wait counts only if the VM has kept running. HeldStill says that an operator
	// wants the VM paused.
	if !n.booted && !n.since.IsZero() && !m.HeldStill() {
		f.Waited = now.Sub(n.since)
	}
	switch {
	case n.booted && n.adopted:
		f = timeline.Fact{Kind: timeline.Adopted}
	case n.booted && n.from != "": // booted here, after another host had run it
		f.Kind = timeline.Recovered
	case n.booted && n.cause != "" && n.cause != timeline.Request: // booted again after a fault
		f.Kind = timeline.Restarted
	case n.booted:
		f = timeline.Fact{Kind: timeline.Started}
	case n.from != "": // the secondary has taken over
		f.Kind, f.About = timeline.Moved, n.from
	case n.stopping && (n.cause == timeline.QEMUEnded || n.cause == timeline.ReplicationLost):
		// Both copies shut down, and the secondary may be the first.
	case n.partner != "": // the primary has stayed here, and has lost its secondary
		f.Kind = timeline.Unprotected
	}
	// Name the host that had the VM before this boot, unless another fault explains the boot.
	if n.booted && (n.cause == "" || n.cause == timeline.HostLost || n.cause == timeline.Request) {
		f.About = cmp.Or(n.from, n.lostOn)
	}
	n.lostOn = ""
	// After the loss of a host, hold the fact back until TakeSilence knows how long clients have
	// waited. A booted or paused VM has no such wait.
	if f.Kind != "" && n.awaitsSilence && f.Cause == timeline.HostLost && !n.booted && !m.HeldStill() {
		f.VM, f.Host = n.VM, n.Self
		n.held, n.heldAt = f, now
	} else if f.Kind != "" {
		n.tell(f)
	}
	if n.booted {
		n.resetAt, n.stopping, n.paused = now, false, false
	}
	n.protection, n.change, n.startFailed = protection{}, change{}, false
}

// describeStop returns the fact of how the VM ended on this host. The parts of reason that it reads
// are stored formats.
func (n *Narrator) describeStop(ev pair.Event, reason string) timeline.Fact {
	f := timeline.Fact{Kind: timeline.Stopped, CauseHost: n.Self}
	_, died := ev.(pair.QEMUDied)
	_, migrated := ev.(pair.QEMUMigration)
	_, poweredOff := ev.(pair.VMShutdown)
	switch kill := pair.FindKill(reason); {
	// IsReleased needs an ownership record, so it gets the one that will be stored.
	case pair.IsReleased(witness.Record{Primary: n.Self, Ended: true, Reason: reason}):
		f.Kind = timeline.Released
	case kill == pair.KilledLate:
		f.Cause = timeline.KilledLate
	case kill == pair.KilledCrashed:
		f.Cause = timeline.KilledCrashed
	// A request cancels the restart in this very step.
	case (n.restart == restart.Reboot || n.restart == restart.Restart) && !isRequest(ev):
		f.Cause = timeline.Reboot
	case n.stopping || isRequest(ev) || n.restart != "":
		f.Cause = timeline.Request
	case migrated:
		f.Kind, f.Cause = timeline.Down, timeline.MigratedAway
	case died:
		f.Kind, f.Cause = timeline.Down, timeline.QEMUKeepsEnding
	case poweredOff:
		f.Cause = timeline.PoweredOff
	}
	return f
}

// followPause reports that an operator has paused or resumed the VM. A host that takes over a
// paused VM pauses it again, which is not reported.
func (n *Narrator) followPause(m *pair.Machine, ev pair.Event) {
	_, found := ev.(pair.QEMUFound)
	switch {
	case m.Role() != pair.Primary || found:
		n.paused = m.HeldStill()
	case !n.paused && m.HeldStill() && m.Paused():
		n.paused = true
		n.tell(timeline.Fact{Kind: timeline.Paused})
	case n.paused && !m.HeldStill() && !m.Paused():
		n.paused = false
		n.tell(timeline.Fact{Kind: timeline.Resumed})
	}
}

// followRecord reports a deletion, which only the ownership record shows.
func (n *Narrator) followRecord(m *pair.Machine, ev pair.Event) {
	old, r := n.record, m.Record()
	if r.Generation == old.Generation {
		return
	}
	_, swapped := ev.(pair.Swapped)
	if r.Ended {
		n.lostOn = ""
	} else if !old.Exists() && !swapped {
		// This is the first record that this colod sees, and this host has not written it.
		n.lostOn = r.Primary
	}
	if m.Deleted() && !n.deleted && swapped && r.Primary == n.Self {
		n.tell(timeline.Fact{Kind: timeline.Deleted})
	}
	n.record, n.deleted = r, m.Deleted()
}
