package pair

import (
	"cmp"

	"colod/coordinator/arbiter"
	"colod/coordinator/pair/internal/ownership"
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

// claimingState handles Claiming.
type claimingState struct {
	m *Machine
	claim
}

// claim is one attempt to win the ownership record.
type claim struct {
	how    How    // how to open the data path once the record is won
	reason string // goes into the record

	node     string // the other host; "" = none
	session  string // the session that was under way; "" = none
	isWaived bool   // the other host has promised not to take over
	asked    bool   // the other host was asked for its waiver
	gaveUp   bool   // the other host is known to send no more output
	// the other host has handed over, and keeps its QEMU until this host serves clients
	planned bool
	// the record is claimed only after the local QEMU has left COLO; until then the other host can
	// continue with the VM
	waits bool
	// the claim is delayed, because clients reach the other host better, and that host may have cut
	// the streams to take over
	defers  bool
	still   bool   // the local QEMU is paused, and stays so until the record is won
	missing bool   // the other host does not answer, and may have the VM
	against uint64 // generation of a record that an operator overrules; 0 = none
	won     bool   // the record names this host alone
	fencing uint64 // operation of the Fence under way; 0 = none
	failed  int    // fencings in a row that failed
	tries   int    // swaps and reads that did not help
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
	belongsToOthers := r.Speaker != m.cfg.Self && r.Standby != m.cfg.Self && r.Generation != c.against
	if r.Exists() && (r.Ended || belongsToOthers) {
		m.handleChangedRecord() // there is nothing to be claimed
		return
	}
	role := m.role
	if role == NoRole {
		role = Speaker
	}
	// If the secondary is being given up, a broken stream is only the effect of that.
	reason, c.asked = cmp.Or(m.remedy.dropWhy, reason), m.remedy.hasAsked
	c.reason, c.node, c.session = reason, m.Partner(), m.session
	m.claiming.claim = c
	m.claiming.rival = m.claiming.findRival()
	if role == Speaker && m.session != "" {
		m.out.emit(HoldAll{})
	}
	m.cutSession()
	if role == Speaker && m.qemu.id != 0 {
		m.cfg.Identity.Cut() // notes that no client learns of the disk writes from now on
	}
	m.become(Claiming, role, reason)
	if m.qemu.id != 0 && !c.still {
		m.qemu.free() // QEMU leaves COLO
	}
	if role == Speaker && c.session != "" {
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
		m.peers.send(st.node, PeerVMDied{Session: st.session, Generation: m.owner.Record.Generation, Reason: clip(why)})
		m.toFenced("QEMU on this host is lost: " + why)
	case m.qemu.id != 0:
		m.endQEMU()
	}
}

// stage returns what is left to be done with the local QEMU when the record is won.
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
	m.swapRecord(arbiter.Record{Speaker: m.cfg.Self}, reason)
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
		// Only a read that follows a swap of unknown outcome decides here.
		if m.owner.SwapOp != 0 {
			return
		}
		if ev.Err != "" {
			st.tries++
			m.clock.set(timerRetry, m.cfg.RecordPoll)
			return
		}
		st.evaluateRecord()
	case FencedNode:
		st.handleFenceResult(ev)
	case expired:
		switch ev.t {
		case timerRetry:
			switch {
			case st.won && !m.owner.MayChange():
				// The record is won, and no write is open. What remains is the fencing.
				st.finish()
			default:
				if m.qemu.id != 0 {
					// A secondary's copy has by now run on its own, and no longer just mirrors the
					// primary.
					m.cfg.Identity.Cut()
				}
				m.rereadRecord()
			}
		case timerWaiver:
			st.seekWaiver()
		case timerGrace:
			m.graceOver()
		}
	case PeerDown:
		if ev.Peer == st.node {
			st.stopWaiting()
		}
	case restarted:
		if ev.peer == st.node {
			st.stopWaiting()
		}
	case VMFreed:
		if ev.Err != "" {
			m.out.warn("the copy on this host is lost: " + ev.Err)
			st.handleQEMULoss(ev.Err)
			return
		}
		st.stopWaiting()
	case VMDied:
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
			if ev.From == st.node && st.hasWaiver() {
				st.isWaived, st.gaveUp = true, true
				if st.asked && st.needsWaiver() {
					st.continueOnWaiver()
					return
				}
			}
			if st.won && ev.From == st.node && msg.Generation >= m.owner.Record.Generation {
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
		st.writeClaim() // QEMU died while the VM's release was being recorded
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.OwnsAlone():
		st.finish()
	case st.waits && m.owner.Record.Standby == m.cfg.Self:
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
			m.out.emit(Fence{Op: st.fencing, Node: st.node})
		}
		return
	}
	switch {
	case m.qemu.isActive():
		m.toPromoting(st.stage(), st.how, st.reason)
	case st.canGiveBack():
		st.giveBack("QEMU on host " + m.cfg.Self + " died")
	case m.explainHeldStart() != "":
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
	s := st.m.peers.lastStatus(st.node)
	return st.planned && s != nil && (s.State == Switching || s.State == Idle) && s.HasVM && st.m.qemu.id == 0
}

// giveBack writes the host that handed over back into the record. No output has left this host.
func (st *claimingState) giveBack(why string) {
	st.m.swapRecord(arbiter.Record{Speaker: st.node}, ownership.FormatResume(why))
}

// mustFence reports whether fencing is configured and the other host may still send output: that
// host does not answer, and is not known to have given up. A claim with Alone is for a start or for
// a QEMU that was found, and fences only a host that may have the VM (missing).
func (st *claimingState) mustFence() bool {
	return st.m.cfg.Fencing && !st.gaveUp && st.node != "" && (st.how != Alone || st.missing) && !st.m.peers.isUp(st.node)
}

// handleFenceResult continues after fencing, or retries if fencing failed and is required.
func (st *claimingState) handleFenceResult(ev FencedNode) {
	m := st.m
	switch {
	case ev.Err == "":
	case m.cfg.FencingRequired:
		wait := doubled(m.cfg.RetryMin, m.cfg.RetryMax, st.failed)
		st.failed++
		m.reason = st.reason + "; host " + st.node + " cannot be fenced: " + ev.Err
		m.out.warn(m.reason + "; the VM's output is blocked, and colod tries again in " + wait.String())
		m.clock.set(timerRetry, wait)
		m.sendStatus()
		return
	default:
		m.out.warn("host " + st.node + " cannot be fenced, and the VM continues here anyway (fencing.required is false): " + ev.Err)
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
	s := st.m.peers.lastStatus(st.node)
	return st.m.role == Speaker && s != nil && s.Waived != "" && s.Waived == st.session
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
		st.asked = m.askForWaiver(st.node, st.session, st.reason, st.asked)
	}
	m.clock.set(timerWaiver, m.cfg.RecordPoll)
}

// continueOnWaiver lets the VM continue before the record is won, because the secondary has
// promised not to take over.
func (st *claimingState) continueOnWaiver() {
	st.m.out.warn("the witness does not answer, but host " + st.node + " has ended its copy of the VM and cannot take over. The VM continues unprotected, and the ownership record will be written later")
	st.m.promoteBeforeRecord(st.stage(), st.how, st.reason)
}
