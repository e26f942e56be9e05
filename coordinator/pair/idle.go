package pair

import (
	"time"

	"colod/coordinator/arbiter"
	"colod/coordinator/pair/internal/ownership"
)

// waiting says what Idle waits for.
type waiting uint8

const (
	waitFacts    waiting = iota // the record, and whether a VM runs here
	waitCreate                  // the swap that makes the first record
	waitTakeover                // the other node is to take over from the VM that died here
	waitSpeaker                 // the speaker's word about the secondary that was found here
	waitHeld                    // maintenance holds the start of the guest
	waitFormer                  // the other nodes' word about the record of a replaced arbiter
	waitStatus                  // the first status of connected nodes, before the pair is taken for a new one
	waitServed                  // the node that has won the record is to be heard: the VM here was handed over to it
	waitLinks                   // the first status of the other hosts, before the guest is started
)

// idleState handles Idle.
type idleState struct {
	m            *Machine
	wait         waiting
	givenSession string        // the session whose secondary an operator's failover asked to take over
	startedAt    time.Duration // of this run of colod
	statusMissed bool          // waitStatus has timed out
}

// handleEvent collects what is needed to leave Idle: when colod starts, and after the primary's VM
// died.
func (st *idleState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case Start:
		st.wait, st.startedAt = waitFacts, m.clock.now
		m.readRecord()
		m.vm.finding = m.out.newOp()
		m.out.emit(FindVM{Op: m.vm.finding})
		return
	case RecordRead, VMFound:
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
	case VMGone:
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endVM()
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
		if ev.From == m.owner.Record.Standby {
			switch msg := ev.Msg.(type) {
			case COLOBroken:
				st.remindSecondary(msg.Session)
			case Status:
				st.remindIfSecondary()
			}
		}
	case PeerUp:
		st.remindIfSecondary()
	case VMDied, PeerDown:
	default:
		return
	}
	st.chooseState()
}

// remindSecondary tells the secondary again that the guest is no longer here. It may have missed
// the first message.
func (st *idleState) remindSecondary(session string) {
	m := st.m
	switch to := m.owner.Record.Standby; {
	case st.wait != waitTakeover || m.vm.isActive() || session == "":
	case session == st.givenSession: // by an operator's wish, which maintenance does not hold
		m.peers.send(to, HandOver{Session: session, Generation: m.owner.Record.Generation, Reason: clip(m.reason)})
	default:
		m.peers.send(to, PeerVMDied{Session: session, Generation: m.owner.Record.Generation, Reason: clip(m.reason)})
	}
}

// remindIfSecondary calls remindSecondary if the record's secondary reports that it still is one.
func (st *idleState) remindIfSecondary() {
	if s := st.m.peers.lastStatus(st.m.owner.Record.Standby); s != nil && s.HasVM && s.Role == Secondary {
		st.remindSecondary(s.Session)
	}
}

// chooseState moves to the state that follows from the record and the local VM.
func (st *idleState) chooseState() {
	m := st.m
	if !m.owner.Known || m.owner.MustReread || m.vm.finding != 0 || m.owner.SwapOp != 0 || m.vm.ending != 0 || m.quit {
		return
	}
	if m.peers.knowsNewerRecord() {
		return // the record is being read again: see catchUpRecord
	}
	if m.namesakes.yield() {
		return
	}
	have := m.vm.id != 0
	if m.vm.migratedAway && have && m.owner.Record.Exists() && m.owner.Record.Speaker == m.cfg.Self && !m.owner.Record.Ended {
		m.guestLeft()
		return
	}
	switch {
	case !m.owner.Record.Exists() && (m.cfg.First || have && !m.vm.foundAsSecondary) && m.peers.explainRival() != "":
		if st.wait != waitHeld {
			m.toHeld("the VM is not started")
		}
		st.schedulePoll()
	case !m.owner.Record.Exists() && !have && m.peers.findVMHolder() != "":
		// The record is gone, as when etcd was replaced: it is for the node that has the guest to write a new one.
		m.reason = "the VM has no ownership record; waiting for host " + m.peers.findVMHolder() + ", which has a running copy"
		st.schedulePoll()
	case !m.owner.Record.Exists() && !have && m.peers.knowsFormerRecord():
		st.restoreFormerRecord()
	case !m.owner.Record.Exists() && !have && m.cfg.First && m.peers.findUnplacedRecord() != "":
		m.setReason("the VM has no ownership record; waiting for " + m.peers.findUnplacedRecord() + ", which has run it before")
		st.schedulePoll()
	case !m.owner.Record.Exists() && !have && m.cfg.First && !st.statusMissed && m.peers.anyOwesStatus():
		if st.wait != waitStatus { // not for ever: a node that does not have the pair sends none
			st.wait = waitStatus
			m.clock.set(timerPhase, m.cfg.RecordPoll)
		}
	case !m.owner.Record.Exists() && (m.cfg.First || have && !m.vm.foundAsSecondary):
		st.wait = waitCreate
		m.swapRecord(arbiter.Record{Speaker: m.cfg.Self}, "new VM")
	case !m.owner.Record.Exists() && have:
		m.toFenced("a secondary was found here, but the VM has no ownership record")
	case !m.owner.Record.Exists():
		m.toStandby("waiting for host " + m.cfg.firstNode() + " to start the VM")
	case have && m.owner.RestartedAfterEnd():
		st.wait = waitCreate
		m.swapRecord(arbiter.Record{Speaker: m.cfg.Self}, "written again: the witness had an older record")
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopKeep)
	case m.owner.Record.Speaker == m.cfg.Self:
		st.chooseAsPrimary(have)
	case !have:
		m.toStandby("the VM runs on host " + m.owner.Record.Speaker)
	case m.keeps():
		st.awaitHandover()
	case m.ranUnderFormerArbiter():
		st.awaitNewPrimary()
	case m.owner.Record.Standby == m.cfg.Self:
		st.chooseAsSecondary()
	default:
		m.toFenced("the VM belongs to host " + m.owner.Record.Speaker + ", and this host is not its secondary")
	}
}

// schedulePoll has the record read again after a while.
func (st *idleState) schedulePoll() {
	m := st.m
	if !m.clock.isSet(timerPoll) {
		m.clock.set(timerPoll, m.cfg.RecordPoll)
	}
}

// chooseAsPrimary is chooseState for a node that the record names as primary.
func (st *idleState) chooseAsPrimary(have bool) {
	m := st.m
	if !have && m.wish.isChoiceRecorded(m.wish.dropVoid(m.wish.Wish)) && m.cfg.Identity.ObjectToStart() == "" {
		m.disks.AcceptImages(true)
	}
	switch {
	case m.wish.isOff() && !have && !m.vm.unmanaged && !m.startRequested && m.peers.findVMHolder() == "":
		m.toStopped(unrecordedEnd, stopRecord)
	case m.owner.Record.Standby == "" && have:
		if m.vm.paused && ownership.ParseReason(m.owner.Record.Reason).Resume {
			m.vm.keepPaused, m.vm.resumeWhenFreed = false, true
		}
		m.toPromoting(promoteFree, Alone, "the VM runs here already and is adopted")
	case m.owner.Record.Standby == "" && m.vm.unmanaged:
		m.toPromoting(promoteLaunch, Alone, "the VM runs here without colod and is adopted")
	case m.owner.Record.Standby == "" && m.startHeld() != "":
		if st.wait != waitHeld {
			m.toHeld("the VM does not run")
		}
		st.schedulePoll()
	case m.owner.OtherCopy() == "" && st.mayLearnBetter():
		st.wait = waitLinks
		m.setReason("the VM starts when the other hosts have reported, or in " + m.cfg.AdoptWait.String())
		st.schedulePoll()
	case m.owner.OtherCopy() == "":
		m.toPromoting(promoteLaunch, Alone, "the VM is started")
	case have:
		// colod died here in the middle of protection: the session is gone. If
		// the VM stands still, that may have been for a switchover.
		m.vm.keepPaused, m.vm.resumeWhenFreed = false, m.vm.paused
		m.toClaiming(claim{how: Alone}, "the VM already runs here; its protection ended when colod stopped")
	case m.disks.BlockStart(), m.hold.explain() != "" && m.peers.hasNoVM(m.owner.OtherCopy()):
		if st.wait != waitHeld {
			m.toHeld("the VM does not run")
		}
		st.schedulePoll()
	case m.peers.hasNoVM(m.owner.OtherCopy()) && m.startHeld() == "":
		m.toClaiming(claim{how: Alone}, "no host has a running copy any more, so the VM is started again")
	default:
		// The other node may hold the only copy: let it take over.
		if st.wait != waitTakeover {
			st.wait = waitTakeover
			m.reason, _ = st.explainWait()
			m.clock.set(timerPhase, m.cfg.TakeoverWait)
			m.sendStatus()
		}
		if m.owner.Record.Standby == "" {
			m.reportWait(st.explainWait())
		}
		st.schedulePoll()
	}
}

// mayLearnBetter reports whether a colod that has just started is to wait for its links. If this host
// and the witness were both set back, only another host knows that the guest has run since.
func (st *idleState) mayLearnBetter() bool {
	m := st.m
	return m.cfg.Identity.IsOfAnotherRun() && m.clock.now < st.startedAt+m.cfg.AdoptWait && !m.peers.haveAllReported()
}

// chooseAsSecondary is chooseState for a secondary VM that the previous colod left behind. A live
// primary will start a new session. If the primary does not answer, this VM becomes the guest.
func (st *idleState) chooseAsSecondary() {
	m := st.m
	if p := m.peers.lastStatus(m.owner.Record.Speaker); p != nil {
		if p.HasVM {
			m.toFenced("the VM runs on host " + m.owner.Record.Speaker + "; the secondary found here no longer receives its state")
			return
		}
		if m.maint.on {
			return
		}
		m.vm.keepPaused, m.vm.resumeWhenFreed = false, m.vm.paused
		m.toClaiming(claim{how: Alone}, "host "+m.owner.Record.Speaker+" has no running copy, so the secondary found here takes over")
		return
	}
	if st.wait != waitSpeaker {
		st.wait = waitSpeaker
		m.role = Secondary
		m.reason = "a secondary was found here; waiting for host " + m.owner.Record.Speaker
		m.clock.set(timerPhase, m.cfg.AdoptWait)
	}
	st.schedulePoll()
}

// handleTimeout claims the guest if the other node has not acted in time.
func (st *idleState) handleTimeout() {
	m := st.m
	if m.maint.on && (st.wait == waitTakeover || st.wait == waitSpeaker) {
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
		if s := m.peers.lastStatus(m.owner.OtherCopy()); s != nil && s.HasVM {
			// It has the only copy. Whatever is slow there, or on its way to the arbiter, is no reason to start the guest anew.
			st.remindIfSecondary()
			m.clock.set(timerPhase, m.cfg.TakeoverWait)
			return
		}
		m.toClaiming(claim{how: Alone, missing: true}, m.owner.OtherCopy()+" did not take over in "+m.cfg.TakeoverWait.String()+": the VM is started again here")
	case waitSpeaker:
		if m.peers.isUp(m.owner.Record.Speaker) {
			m.clock.set(timerPhase, m.cfg.AdoptWait)
			return
		}
		m.vm.keepPaused, m.vm.resumeWhenFreed = false, m.vm.paused
		m.toClaiming(claim{how: Alone, missing: true}, "host "+m.owner.Record.Speaker+" does not answer: the secondary found here takes over")
	}
}

// toWaiting is what the speaker does whose VM is gone while the other node
// can take over.
func (m *Machine) toWaiting(reason string) {
	m.become(Idle, NoRole, reason)
	m.idle.wait = waitTakeover
	m.clock.set(timerPhase, m.cfg.TakeoverWait)
	m.clock.set(timerPoll, m.cfg.RecordPoll)
}

// orphaned: see toWaiting; whoever calls it has said PeerVMDied.
func (m *Machine) orphaned(reason string) {
	m.cut()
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

// awaitNewPrimary leaves the local VM alone until the primary that a new arbiter names is known to
// run the guest, or an operator decides.
func (st *idleState) awaitNewPrimary() {
	m := st.m
	if s := m.peers.lastStatus(m.owner.Record.Speaker); s != nil && s.HasVM && m.peers.isServing(*s) {
		m.toFenced("the VM runs on host " + m.owner.Record.Speaker)
		return
	}
	m.reportWait("the VM ran here under another witness, and the record of this witness names host "+m.owner.Record.Speaker+
		", as after the restore of an older backup. If the VM is here, run: colod failover "+m.cfg.Pair+" --force", true)
	st.schedulePoll()
}
