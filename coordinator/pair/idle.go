package pair

import (
	"time"

	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// This file handles the state Idle, in which this host has no role yet. Every run of colod begins
// here, and a primary's host returns here when it has lost its QEMU. Idle reads the ownership
// record and looks for a running QEMU. chooseState then decides from both facts whether this host
// starts the VM, adopts it, claims it, waits, or leaves it to another host.
//
// "The record" is the ownership record. Its generation grows with each write. To claim the VM is to
// write this host alone into the record (claiming.go). A start is held while something forbids it,
// such as maintenance or outdated images (see explainHeldStart).
//
// Terms and names from other files:
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.qemu.unmanaged says that a QEMU runs the VM here without colod.
//   - m.qemu.paused says that the VM is paused, keepPaused that an operator wants it paused, and
//     resumeWhenFreed that colod has paused it and resumes it when QEMU has left COLO.
//   - m.owner.OtherCopy is the host that may have the VM besides the primary: the secondary, or a
//     host that has handed the VM over (package ownership).
//   - A claim with Alone is for a host that is in no session. missing says that the other host does
//     not answer and may have the VM, so that it is fenced if that is configured.
//   - promoteLaunch launches QEMU, and promoteFree makes a running QEMU leave COLO. Both then let
//     the output reach clients (promoting.go).
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.
//   - The stop mode says what is left to do on the way to Stopped: nothing (stopKeep), end QEMU
//     (stopEnd), or also write the end into the record (stopRecord).

// waiting says what Idle waits for.
type waiting uint8

const (
	waitFacts    waiting = iota // the ownership record, and whether a QEMU runs here
	waitCreate                  // the swap that makes the first record
	waitTakeover                // the other host's takeover, after QEMU has died here
	waitPrimary                 // the primary's status, after a secondary was found here
	waitHeld                    // the end of whatever holds the start back (see explainHeldStart)
	waitFormer                  // the other hosts' notes of the record of a replaced witness
	// the first status of connected hosts, before the VM is taken for a new one
	waitStatus
	// the report that the host to which the VM was handed over serves clients
	waitServed
	waitLinks // the first status of the other hosts, before the VM is started
)

// idleState handles Idle.
type idleState struct {
	m    *Machine
	wait waiting
	// the session whose secondary an operator's failover asked to take over
	givenSession string
	startedAt    time.Duration // when this run of colod began
	statusMissed bool          // waitStatus has timed out
}

// handleEvent collects the facts that are needed to leave Idle, when colod starts and after the
// primary's QEMU has died.
func (st *idleState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case Start:
		st.wait, st.startedAt = waitFacts, m.clock.now
		m.readRecord()
		m.qemu.finding = m.out.newOp()
		m.out.emit(FindQEMU{Op: m.qemu.finding})
		return
	case RecordRead, QEMUFound:
		if r, ok := ev.(RecordRead); ok && r.Err != "" {
			m.clock.set(timerRetry, m.cfg.RecordPoll)
			return
		}
	case Swapped:
		if st.wait == waitCreate {
			st.wait = waitFacts
		}
		if ev.Outcome == SwapUnknown || ev.Outcome == SwapFailed {
			m.clock.set(timerRetry, m.cfg.RecordPoll)
			return
		}
	case QEMUGone:
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endQEMU()
			return
		}
	case expired:
		switch ev.t {
		case timerRetry, timerPoll:
			m.readRecord()
			return
		case timerPhase:
			st.handleTimeout()
			return
		}
	case Received:
		if ev.From == m.owner.Record.Secondary {
			switch msg := ev.Msg.(type) {
			case COLOBroken:
				st.remindSecondary(msg.Session)
			case Status:
				st.remindIfSecondary()
			}
		}
	case PeerUp:
		st.remindIfSecondary()
	case QEMUDied, PeerDown:
	default:
		return
	}
	st.chooseState()
}

// remindSecondary tells the secondary again that the VM is no longer here, because the secondary
// may have missed the first message.
func (st *idleState) remindSecondary(session string) {
	m := st.m
	switch to := m.owner.Record.Secondary; {
	case st.wait != waitTakeover || m.qemu.isActive() || session == "":
	case session == st.givenSession:
		// An operator asked for this takeover, so maintenance does not hold it back.
		m.peers.send(to, HandOver{Session: session, Generation: m.owner.Record.Generation, Reason: clip(m.reason)})
	default:
		m.peers.send(to, PeerQEMUDied{Session: session, Generation: m.owner.Record.Generation, Reason: clip(m.reason)})
	}
}

// remindIfSecondary calls remindSecondary if the host that the record names as secondary reports
// that it still runs a secondary.
func (st *idleState) remindIfSecondary() {
	if s := st.m.peers.lastStatus(st.m.owner.Record.Secondary); s != nil && s.HasQEMU && s.Role == Secondary {
		st.remindSecondary(s.Session)
	}
}

// chooseState moves to the state that follows from the ownership record and the local QEMU. It does
// nothing while one of the two is unknown or about to change.
func (st *idleState) chooseState() {
	m := st.m
	// Wait for a valid read of the record, for the search for a QEMU, for a write of the record and
	// for the end of a QEMU. A colod that is stopping decides nothing.
	if !m.owner.Known || m.owner.MustReread || m.qemu.finding != 0 || m.owner.SwapOp != 0 || m.qemu.ending != 0 || m.quit {
		return
	}
	if m.peers.knowsNewerRecord() {
		return // the record is being read again: see catchUpRecord
	}
	if m.namesakes.yield() { // the record means another machine with this host's name
		return
	}
	hasQEMU := m.qemu.id != 0
	// The record says that the VM runs here, but another program has migrated it away.
	if m.qemu.migratedAway && hasQEMU && m.owner.Record.Exists() && m.owner.Record.Primary == m.cfg.Self && !m.owner.Record.Ended {
		m.stopAfterMigration()
		return
	}
	// A missing record is written by the VM's first host, or by a host that runs the VM.
	mayCreateRecord := m.cfg.First || hasQEMU && !m.qemu.foundAsSecondary
	switch {
	case !m.owner.Record.Exists() && mayCreateRecord && m.peers.explainRival() != "":
		// A host that uses another witness may run the VM (stranger.go).
		if st.wait != waitHeld {
			m.toHeld("the VM is not started")
		}
		st.schedulePoll()
	case !m.owner.Record.Exists() && !hasQEMU && m.peers.findHostWithQEMU() != "":
		// The record is gone, as when etcd was replaced. The host that has the VM must write a new
		// one.
		m.reason = "the VM has no ownership record; waiting for host " + m.peers.findHostWithQEMU() + ", which has a running copy"
		st.schedulePoll()
	case !m.owner.Record.Exists() && !hasQEMU && m.peers.knowsFormerRecord():
		// The witness was replaced, and a host has saved the old witness's record.
		st.restoreFormerRecord()
	case !m.owner.Record.Exists() && !hasQEMU && m.cfg.First && m.peers.findUnplacedRecord() != "":
		// Another host has saved a record, and cannot tell yet of which witness.
		m.setReason("the VM has no ownership record; waiting for " + m.peers.findUnplacedRecord() + ", which has run it before")
		st.schedulePoll()
	case !m.owner.Record.Exists() && !hasQEMU && m.cfg.First && !st.statusMissed && m.peers.anyOwesStatus():
		// A connected host may still report a QEMU or a saved record. The wait is limited, because
		// a host that does not know the VM sends no status.
		if st.wait != waitStatus {
			st.wait = waitStatus
			m.clock.set(timerPhase, m.cfg.RecordPoll)
		}
	case !m.owner.Record.Exists() && mayCreateRecord:
		st.wait = waitCreate
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, "new VM")
	case !m.owner.Record.Exists() && hasQEMU:
		m.toFenced("a secondary was found here, but the VM has no ownership record")
	case !m.owner.Record.Exists():
		m.toReady("waiting for host " + m.cfg.firstHost() + " to start the VM")
	case hasQEMU && m.owner.RestartedAfterEnd():
		// The witness's record says that the VM has ended, but the VM was started here since.
		st.wait = waitCreate
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, "written again: the witness had an older record")
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopKeep)
	case m.owner.Record.Primary == m.cfg.Self:
		st.chooseAsPrimary(hasQEMU)
	case !hasQEMU:
		m.toReady("the VM runs on host " + m.owner.Record.Primary)
	case m.hasHandedOverQEMU():
		// The QEMU here is the paused former primary of a switchover (kept.go).
		st.awaitHandover()
	case m.ranUnderFormerWitness():
		// The QEMU here was the primary by the record of a replaced witness (record.go).
		st.awaitNewPrimary()
	case m.owner.Record.Secondary == m.cfg.Self:
		st.chooseAsSecondary()
	default:
		m.toFenced("the VM belongs to host " + m.owner.Record.Primary + ", and this host is not its secondary")
	}
}

// schedulePoll has the record read again after a while.
func (st *idleState) schedulePoll() {
	m := st.m
	if !m.clock.isSet(timerPoll) {
		m.clock.set(timerPoll, m.cfg.RecordPoll)
	}
}

// chooseAsPrimary is chooseState for a host that the record names as primary.
func (st *idleState) chooseAsPrimary(hasQEMU bool) {
	m := st.m
	// An operator has chosen the images here, and the record has the start already, but the VM has
	// not booted. The stored choice (wish.go) lets it boot even from outdated images.
	if !hasQEMU && m.wish.isChoiceRecorded(m.wish.dropVoid(m.wish.Wish)) && m.cfg.Identity.ObjectToStart() == "" {
		m.disks.AcceptImages(true)
	}
	switch {
	case m.wish.isOff() && !hasQEMU && !m.qemu.unmanaged && !m.startRequested && m.peers.findHostWithQEMU() == "":
		// The VM was shut down while the witness did not answer. It runs nowhere, and nobody has
		// asked for a start since, so the shutdown is recorded now.
		m.toStopped(unrecordedEnd, stopRecord)
	case m.owner.Record.Secondary == "" && hasQEMU:
		// The mark Resume in the record says that colod paused the VM, and not an operator.
		if m.qemu.paused && ownership.ParseReason(m.owner.Record.Reason).Resume {
			m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, true
		}
		m.toPromoting(promoteFree, Alone, "the VM runs here already and is adopted")
	case m.owner.Record.Secondary == "" && m.qemu.unmanaged:
		m.toPromoting(promoteLaunch, Alone, "the VM runs here without colod and is adopted")
	case m.owner.Record.Secondary == "" && m.explainHeldStart() != "":
		if st.wait != waitHeld {
			m.toHeld("the VM does not run")
		}
		st.schedulePoll()
	case m.owner.OtherCopy() == "" && st.shouldAwaitStatuses():
		st.wait = waitLinks
		m.setReason("the VM starts when the other hosts have reported, or in " + m.cfg.AdoptWait.String())
		st.schedulePoll()
	case m.owner.OtherCopy() == "":
		// The record names no secondary and no handover, so no other host can have the VM.
		m.toPromoting(promoteLaunch, Alone, "the VM is started")
	case hasQEMU:
		// colod died here while the VM was protected, so the session is gone. If the VM is paused,
		// colod may have paused it for a switchover.
		m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, m.qemu.paused
		m.toClaiming(claim{how: Alone}, "the VM already runs here; its protection ended when colod stopped")
	case m.disks.BlockStart(), m.hold.explain() != "" && m.peers.hasNoQEMU(m.owner.OtherCopy()):
		// The images here may not be used. Or the VM's settings or the order of starts hold the
		// start back (hold.go), and the other host has no copy that could take over.
		if st.wait != waitHeld {
			m.toHeld("the VM does not run")
		}
		st.schedulePoll()
	case m.peers.hasNoQEMU(m.owner.OtherCopy()) && m.explainHeldStart() == "":
		m.toClaiming(claim{how: Alone}, "no host has a running copy any more, so the VM is started again")
	default:
		// The other host may hold the only copy: let it take over.
		if st.wait != waitTakeover {
			st.wait = waitTakeover
			m.reason, _ = st.explainWait()
			m.clock.set(timerPhase, m.cfg.TakeoverWait)
			m.sendStatus()
		}
		if m.owner.Record.Secondary == "" || m.doDisksDiffer() {
			m.reportWait(st.explainWait())
		}
		st.schedulePoll()
	}
}

// shouldAwaitStatuses reports whether a colod that has just started is to wait for the other hosts'
// statuses. If this host and the witness were both set back to an older state, only another host
// knows that the VM has run since.
func (st *idleState) shouldAwaitStatuses() bool {
	m := st.m
	return m.cfg.Identity.IsOfAnotherRun() && m.clock.now < st.startedAt+m.cfg.AdoptWait && !m.peers.haveAllReported()
}

// chooseAsSecondary is chooseState for a secondary's QEMU that the previous colod left behind. A
// live primary will start a new session. If the primary does not answer, this QEMU takes over.
func (st *idleState) chooseAsSecondary() {
	m := st.m
	if p := m.peers.lastStatus(m.owner.Record.Primary); p != nil {
		if p.HasQEMU {
			m.toFenced("the VM runs on host " + m.owner.Record.Primary + "; the secondary found here no longer receives its state")
			return
		}
		if m.doDisksDiffer() {
			m.setReason(m.explainDiskChoice())
			st.schedulePoll()
			return
		}
		if m.maint.on {
			return
		}
		m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, m.qemu.paused
		m.toClaiming(claim{how: Alone}, "host "+m.owner.Record.Primary+" has no running copy, so the secondary found here takes over")
		return
	}
	if st.wait != waitPrimary {
		st.wait = waitPrimary
		m.role = Secondary
		m.reason = "a secondary was found here; waiting for host " + m.owner.Record.Primary
		m.clock.set(timerPhase, m.cfg.AdoptWait)
	}
	st.schedulePoll()
}

// handleTimeout claims the VM if the other host has not acted in time.
func (st *idleState) handleTimeout() {
	m := st.m
	if m.maint.on && (st.wait == waitTakeover || st.wait == waitPrimary) {
		m.reason += "; maintenance holds it back"
		st.wait = waitHeld
		m.sendStatus()
		return
	}
	switch st.wait {
	case waitStatus:
		st.wait, st.statusMissed = waitFacts, true
		st.chooseState()
	case waitTakeover:
		if s := m.peers.lastStatus(m.owner.OtherCopy()); s != nil && s.HasQEMU {
			// The other host has the only copy. A slow host, or a slow path from it to the witness,
			// is no reason to boot the VM again.
			st.remindIfSecondary()
			m.clock.set(timerPhase, m.cfg.TakeoverWait)
			return
		}
		m.toClaiming(claim{how: Alone, missing: true}, m.owner.OtherCopy()+" did not take over in "+m.cfg.TakeoverWait.String()+": the VM is started again here")
	case waitPrimary:
		if m.doDisksDiffer() {
			m.setReason(m.explainDiskChoice())
		}
		if m.peers.isUp(m.owner.Record.Primary) || m.doDisksDiffer() {
			m.clock.set(timerPhase, m.cfg.AdoptWait)
			return
		}
		m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, m.qemu.paused
		m.toClaiming(claim{how: Alone, missing: true}, "host "+m.owner.Record.Primary+" does not answer: the secondary found here takes over")
	}
}

// toWaiting enters Idle on a primary's host whose QEMU is gone, and waits for the other host to
// take over.
func (m *Machine) toWaiting(reason string) {
	m.become(Idle, NoRole, reason)
	m.idle.wait = waitTakeover
	m.clock.set(timerPhase, m.cfg.TakeoverWait)
	m.clock.set(timerPoll, m.cfg.RecordPoll)
}

// awaitTakeover ends the session, blocks the VM's output and calls toWaiting. The caller has
// already sent PeerQEMUDied or HandOver.
func (m *Machine) awaitTakeover(reason string) {
	m.cutSession()
	m.mute()
	m.toWaiting(reason)
}

// retryStart decides again, because what held the start back may be over.
func (st *idleState) retryStart() {
	if st.m.state == Idle {
		if st.wait == waitHeld {
			st.wait = waitFacts
		}
		st.chooseState()
	}
}

// awaitNewPrimary leaves the local QEMU alone until the primary that a new witness names is known
// to run the VM, or an operator decides.
func (st *idleState) awaitNewPrimary() {
	m := st.m
	if s := m.peers.lastStatus(m.owner.Record.Primary); s != nil && s.HasQEMU && m.peers.isServing(*s) {
		m.toFenced("the VM runs on host " + m.owner.Record.Primary)
		return
	}
	m.reportWait("the VM ran here under another witness, and the record of this witness names host "+m.owner.Record.Primary+
		", as after the restore of an older backup. If the VM is here, run: colod failover "+m.cfg.VM+" --force", true)
	st.schedulePoll()
}
