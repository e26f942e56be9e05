package pair

import (
	"cmp"

	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// This file handles the state Claiming, which decides a takeover. A host that has lost the other
// copy of the VM tries to write itself into the ownership record as the primary without a
// secondary. The witness lets only one host succeed. The winner fences the other host if that is
// configured, and goes on to Promoting. The loser goes to Fenced, and ends its QEMU. A primary may
// also continue before it has won, if its secondary has promised not to take over (see waived.go).
//
// A swap is a compare-and-swap of the record at the witness. To fence a host is to run the
// configured command that stops all its output, as by cutting its power. A waiver is the
// secondary's promise not to take over.
//
// The state Fenced is not that fencing: it means that this host has lost, and ends its own QEMU.
//
// A claim has one of three origins (type How), which says what becomes of the held output:
//   - Released: this host was the primary, and releases all output that it holds.
//   - TakeOver: this host was the secondary, and sends the output that was not released yet.
//   - Alone: this host had no partner, as at a start or an adoption.
//
// A disk write is "unheard" if the VM made it while its output was blocked, so that no client knows
// of it. Identity.Cut marks the following writes as unheard in the history of the disks, which
// later decides whether a copy may overwrite the images here.
//
// Terms and names from other files:
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - A start is held while something forbids a boot, such as maintenance. explainHeldStart says
//     why, and toHeld waits in Idle (maintenance.go).
//   - The event restarted says that the other host's colod is a new process, which has lost the
//     session.

// claimingState handles Claiming.
type claimingState struct {
	m *Machine
	claim
}

// claim is one attempt to win the ownership record.
type claim struct {
	how    How    // how to open the data path once the record is won
	reason string // goes into the record

	host     string // the other host; "" = none
	session  string // the session that was under way; "" = none
	isWaived bool   // the other host has promised not to take over
	asked    bool   // the other host was asked for its waiver
	gaveUp   bool   // the other host is known to send no more output
	// the other host has handed over, and keeps its QEMU until this host serves clients
	planned bool
	// the record is claimed only after the local QEMU has left COLO; until then the other host can
	// continue with the VM
	waits bool
	// the first swap waits for one RecordPoll: clients reach the other host better, so that host
	// gets a head start for the record
	defers  bool
	still   bool   // the local QEMU is paused, and stays so until the record is won
	missing bool   // the other host does not answer, and may have the VM
	against uint64 // generation of a record that an operator overrules; 0 = none
	won     bool   // the record names this host alone
	fencing uint64 // operation of the Fence under way; 0 = none
	failed  int    // fencings in a row that failed
	tries   int    // failed swaps and reads; askForce judges by them if the witness is lost
	rival   rival  // the host that gets the VM if QEMU cannot be launched here; see yield.go
}

// toClaiming enters Claiming, and tries to write this host into the ownership record as the
// unprotected primary. Meanwhile the local QEMU leaves COLO. That step releases no output, and if
// the record is lost, QEMU is ended anyway.
//
// A primary holds all output until the record is won. The other host may be serving clients by
// then, and any frame from this host would make the network send clients' frames here.
func (m *Machine) toClaiming(c claim, reason string) {
	r := m.owner.Record
	// The record names only other hosts, and no operator has overruled it.
	belongsToOthers := r.Primary != m.cfg.Self && r.Secondary != m.cfg.Self && r.Generation != c.against
	if r.Exists() && (r.Ended || belongsToOthers) {
		m.handleChangedRecord() // there is nothing to be claimed
		return
	}
	role := m.role
	if role == NoRole {
		role = Primary
	}
	// If the secondary is being given up, a broken stream is only the effect of that.
	reason, c.asked = cmp.Or(m.remedy.dropWhy, reason), m.remedy.hasAsked
	c.reason, c.host, c.session = reason, m.Partner(), m.session
	m.claiming.claim = c
	m.claiming.rival = m.claiming.findRival()
	if role == Primary && m.session != "" {
		m.out.emit(HoldAll{})
	}
	m.cutSession()
	if role == Primary && m.qemu.id != 0 {
		m.cfg.Identity.Cut() // the output is blocked, so the following disk writes are unheard
	}
	m.become(Claiming, role, reason)
	if m.qemu.id != 0 && !c.still {
		m.qemu.free() // QEMU leaves COLO
	}
	if role == Primary && c.session != "" {
		m.claiming.isWaived = m.claiming.hasWaiver()
		wait := m.cfg.RecordPoll // winning the record is better than a waiver, if it happens soon
		if c.asked {
			wait = 0
		}
		m.clock.set(timerWaiver, wait)
	}
	if c.planned && m.qemu.id != 0 {
		m.claiming.waits = true
		return
	}
	if c.defers {
		m.clock.set(timerRetry, m.cfg.RecordPoll)
		return
	}
	m.claiming.writeClaim()
}

// stopWaiting claims the record without waiting any longer for the local QEMU to leave COLO.
func (st *claimingState) stopWaiting() {
	if st.waits {
		st.waits = false
		st.writeClaim()
	}
}

// handleQEMULoss handles a local QEMU that is gone or must be ended. A host that is handing the VM
// over to this host continues with the VM if it learns of the loss in time.
func (st *claimingState) handleQEMULoss(why string) {
	m := st.m
	switch {
	case st.waits:
		m.peers.send(st.host, PeerQEMUDied{Session: st.session, Generation: m.owner.Record.Generation, Reason: clip(why)})
		m.toFenced("QEMU on this host is lost: " + why)
	case m.qemu.id != 0:
		m.endQEMU()
	}
}

// stage returns the step with which Promoting begins. A QEMU that was kept paused must still leave
// COLO (promoteFree). Any other has been told to, so only the data path is opened (promoteSpeak).
func (c *claim) stage() promoteStage {
	if c.still {
		return promoteFree
	}
	return promoteSpeak
}

// writeClaim writes this host alone into the record.
func (st *claimingState) writeClaim() {
	m := st.m
	// Another host knows a newer record, so read that first. The exceptions are a primary that runs
	// without the record already (forced), an operator who overrules the record (against), and a
	// record that another machine with this host's name has overwritten (usurped).
	if m.peers.knowsNewerRecord() && !m.forced && st.against == 0 && !m.owner.IsUsurped() {
		m.readRecord() // nothing follows from an old record
		m.clock.set(timerRetry, m.cfg.RecordPoll)
		return
	}
	reason := st.reason
	if m.qemu.resumeWhenFreed {
		// The mark tells the next colod that the pause is not an operator's.
		reason = ownership.FormatResume(reason)
	}
	m.swapRecord(witness.Record{Primary: m.cfg.Self}, reason)
}

// handleEvent retries the claim until it is won or lost.
func (st *claimingState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case Swapped:
		switch ev.Outcome {
		case SwapWon, SwapLost:
			st.evaluateRecord()
		default:
			st.tries++
			m.clock.set(timerRetry, m.cfg.RecordPoll)
		}
	case RecordRead:
		// While a swap is in flight, its answer decides, and a read is ignored.
		if m.owner.SwapOp != 0 {
			return
		}
		if ev.Err != "" {
			st.tries++
			m.clock.set(timerRetry, m.cfg.RecordPoll)
			return
		}
		st.evaluateRecord()
	case FencedHost:
		st.handleFenceResult(ev)
	case expired:
		switch ev.t {
		case timerRetry:
			switch {
			case st.won && !m.owner.MayChange():
				// The record is won, and no swap of this host is in flight or has an unknown
				// outcome. What remains is the fencing, which is tried again after a failure.
				st.finish()
			default:
				if m.qemu.id != 0 {
					// The claim takes long. A secondary's copy has by now run on its own with its
					// output blocked, so its disk writes are unheard too.
					m.cfg.Identity.Cut()
				}
				m.rereadRecord()
			}
		case timerWaiver:
			st.seekWaiver()
		case timerGrace:
			m.graceOver() // a shutdown was under way, and the VM's time for it is over
		}
	case PeerDown:
		if ev.Peer == st.host {
			st.stopWaiting()
		}
	case restarted:
		if ev.peer == st.host {
			st.stopWaiting()
		}
	case QEMUFreed:
		if ev.Err != "" {
			m.out.warn("the copy on this host is lost: " + ev.Err)
			st.handleQEMULoss(ev.Err)
			return
		}
		st.stopWaiting()
	case QEMUDied:
		m.qemu.freeing = 0
		st.handleQEMULoss(ev.Reason)
	case VMShutdown:
		m.handlePrimaryShutdown(ev)
	case Received:
		switch msg := ev.Msg.(type) {
		case PeerEnded:
			if msg.Generation == m.owner.Record.Generation && m.role == Secondary && !st.won {
				m.toStopped("ended on host "+ev.From+": "+msg.Reason, stopEnd)
			}
		case Status:
			if ev.From == st.host && st.hasWaiver() {
				st.isWaived, st.gaveUp = true, true
				if st.asked && st.needsWaiver() {
					st.continueOnWaiver()
					return
				}
			}
			if st.won && ev.From == st.host && msg.Generation >= m.owner.Record.Generation {
				st.gaveUp = true // the other host knows that it has lost the record
				if !m.owner.MayChange() {
					st.finish()
				}
			}
		}
	}
}

// evaluateRecord decides whether the claim is won, lost, or needs another swap.
func (st *claimingState) evaluateRecord() {
	m := st.m
	switch {
	case m.owner.IsReleasedHere() && m.qemu.id == 0 && m.qemu.ending == 0 && !m.qemu.unmanaged:
		// The record says that this host has released the VM, to run on without colod (release.go).
		// But no QEMU is left here, under colod or outside it (unmanaged), so claim the VM again.
		st.writeClaim()
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.OwnsAlone():
		st.finish()
	case st.waits && m.owner.Record.Secondary == m.cfg.Self:
		// The local QEMU has not left COLO yet. stopWaiting writes the claim.
	case m.owner.IsClaimable(), st.overrulesRecord():
		// The record is missing, still names this host in either role, or is overruled.
		st.writeClaim()
	case st.still && m.hasHandedOverQEMU():
		// This host tried to take a switchover back, but the other host had won. The paused QEMU
		// stays until that host serves clients (kept.go).
		m.keepHandedOverQEMU()
	default:
		m.toFenced("another host has taken over: " + m.owner.Record.String())
	}
}

// finish continues once the record names this host alone. If fencing is configured, a host that may
// still send output is fenced first.
func (st *claimingState) finish() {
	m := st.m
	st.won = true
	if st.mustFence() {
		if st.fencing == 0 {
			st.fencing = m.out.newOp()
			m.out.emit(Fence{Op: st.fencing, Host: st.host})
		}
		return
	}
	switch {
	case m.qemu.isActive():
		m.toPromoting(st.stage(), st.how, st.reason)
	case st.canGiveBack():
		st.giveBack("QEMU on host " + m.cfg.Self + " died")
	case m.explainHeldStart() != "":
		// The VM would have to boot, and something forbids that now, such as maintenance.
		m.toHeld(st.reason + "; QEMU on this host is gone")
	default:
		reason := st.reason
		if st.how != Alone {
			reason += "; QEMU on this host is gone too, so the VM is started again"
		}
		m.toPromoting(promoteLaunch, Alone, reason)
	}
	if m.state == Promoting {
		m.promoting.rival = st.rival
	}
}

// canGiveBack reports whether the other host still has the VM that it handed over, while this host
// has lost its QEMU.
func (st *claimingState) canGiveBack() bool {
	s := st.m.peers.lastStatus(st.host)
	return st.planned && s != nil && (s.State == Switching || s.State == Idle) && s.HasQEMU && st.m.qemu.id == 0
}

// giveBack writes the host that handed over back into the record. No output has left this host.
func (st *claimingState) giveBack(why string) {
	st.m.swapRecord(witness.Record{Primary: st.host}, ownership.FormatResume(why))
}

// mustFence reports whether fencing is configured and the other host may still send output: that
// host does not answer, and is not known to have given up. A claim with Alone is for a start or for
// a QEMU that was found, and fences only a host that may have the VM (missing).
func (st *claimingState) mustFence() bool {
	return st.m.cfg.Fencing && !st.gaveUp && st.host != "" && (st.how != Alone || st.missing) && !st.m.peers.isUp(st.host)
}

// handleFenceResult continues after fencing, or retries if fencing failed and is required.
func (st *claimingState) handleFenceResult(ev FencedHost) {
	m := st.m
	switch {
	case ev.Err == "":
	case m.cfg.FencingRequired:
		wait := doubled(m.cfg.RetryMin, m.cfg.RetryMax, st.failed)
		st.failed++
		m.reason = st.reason + "; host " + st.host + " cannot be fenced: " + ev.Err
		m.out.warn(m.reason + "; the VM's output is blocked, and colod tries again in " + wait.String())
		m.clock.set(timerRetry, wait)
		m.sendStatus()
		return
	default:
		m.out.warn("host " + st.host + " cannot be fenced, and the VM continues here anyway (fencing.required is false): " + ev.Err)
	}
	st.gaveUp = true
	st.finish()
}

// overrulesRecord reports whether an operator has decided against the present record.
func (st *claimingState) overrulesRecord() bool {
	return st.against != 0 && st.against == st.m.owner.Record.Generation
}

// hasWaiver reports whether the secondary has promised not to take over.
func (st *claimingState) hasWaiver() bool {
	s := st.m.peers.lastStatus(st.host)
	return st.m.role == Primary && s != nil && s.Waived != "" && s.Waived == st.session
}

// needsWaiver reports whether a waiver would let the VM serve clients sooner.
func (st *claimingState) needsWaiver() bool { return !st.won && st.m.qemu.isActive() }

// seekWaiver continues on the secondary's waiver, or asks for one. timerWaiver repeats the call for
// as long as the record is not won.
func (st *claimingState) seekWaiver() {
	m := st.m
	switch {
	case !st.needsWaiver():
		return
	case st.isWaived:
		st.continueOnWaiver()
		return
	default:
		st.asked = m.askForWaiver(st.host, st.session, st.reason, st.asked)
	}
	m.clock.set(timerWaiver, m.cfg.RecordPoll)
}

// continueOnWaiver lets the VM continue before the record is won, because the secondary has
// promised not to take over.
func (st *claimingState) continueOnWaiver() {
	st.m.out.warn("the witness does not answer, but host " + st.host + " has ended its copy of the VM and cannot take over. The VM continues unprotected, and the ownership record will be written later")
	st.m.promoteBeforeRecord(st.stage(), st.how, st.reason)
}
