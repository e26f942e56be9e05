package pair

import (
	"cmp"
	"time"

	"colod/coordinator/witness"
)

// This file has what a protected primary does about a fault: it drops its secondary, or offers it a
// takeover.
//
// To drop the secondary is to write the ownership record without it. If the witness does not
// answer, the primary asks for a waiver instead: the secondary ends its copy, and promises not to
// take over (waived.go).
//
// An offer asks the secondary's host whether it could take over. For example, a disk write fails on
// the primary's host. offerTakeover sends HandOver with Check set, which is only a question. If the
// other host answers Prepared, protected.go calls leave, which asks for the real takeover. If that
// host answers Refused, handleRefusal may ask again. After a final refusal, or after SwitchWait
// without an answer, stay keeps the VM here.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - m.partner is the other host of the present session, which is one copy of the VM to a
//     secondary and the protection that follows.
//   - m.planner carries out switchovers, failovers, moves and releases (planned.go). Its step is
//     planNone if none is under way.
//   - m.unusable is set while the session is broken, and it is not decided yet which copy
//     continues.
//   - Released, in a claim or a promotion, says that this host was the primary, and releases the
//     output that it holds. promoteFree makes QEMU leave COLO first.
//   - In Switching, the primary waits for the takeover that it has asked for (switching.go).

// remedy takes the two steps that a protected primary chooses because a part of a host is faulty or
// slow: it gives its secondary up, or it lets that secondary take over. It takes each step only
// when it knows that the VM can serve clients afterwards, because a slow VM is better than an
// unreachable one. So it gives the secondary up only when it has won the record alone, or has a
// waiver. It leaves the VM to the secondary only if that host can read the record within
// SwitchWait, 5 s by default.
type remedy struct {
	m *Machine
	remedyState
}

// remedyState is forgotten when the protection ends.
type remedyState struct {
	dropWhy  string // why the secondary is being given up; "" if it is not
	hasAsked bool   // the secondary was asked for its waiver
	offer    takeoverOffer
	nextDrop string        // the reason of a drop that waits for the end of the offer
	offerEnd time.Duration // until when the offer is repeated
	// isStallShared says that a takeover would not help, because the disks of both hosts stall.
	isStallShared bool
}

// takeoverOffer is a takeover that the primary offers to the secondary. It waits until the
// secondary's host has reached the witness.
type takeoverOffer struct {
	fault  localFault
	reason string // for this host's status
	tell   string // for the other host
}

// localFault is what makes the secondary the better copy.
type localFault uint8

const (
	noFault     localFault = iota
	hungQEMU               // QEMU does not answer, but may do so again
	failedWrite            // a disk write failed: QEMU waits in it, and the session is cut
	crashedOS              // the operating system has crashed in this copy only
)

// isDropping reports whether the secondary is being given up.
func (r *remedy) isDropping() bool { return r.dropWhy != "" }

// dropSecondary writes the record without the secondary. The session continues meanwhile, which is
// safe under either record.
func (r *remedy) dropSecondary(why string) {
	m := r.m
	if r.isDropping() {
		return
	}
	// The secondary is the only healthy copy, so the drop waits for the outcome of the offer.
	if r.offer.fault == failedWrite || r.offer.fault == crashedOS {
		r.nextDrop = why
		return
	}
	if m.planner.step == planPause {
		m.planner.abortAndResume(why)
	}
	m.planner.abort(why)
	r.dropWhy, r.offer = why, takeoverOffer{}
	r.writeRecord()
}

// writeRecord starts a swap, unless one is in flight.
func (r *remedy) writeRecord() {
	m := r.m
	if m.owner.SwapOp == 0 {
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, r.dropWhy)
	}
	m.clock.set(timerRemedy, m.cfg.RecordPoll)
}

// handleSwap takes the outcome of writeRecord. Without an answer, the timer repeats the swap.
func (r *remedy) handleSwap(ev Swapped) {
	m := r.m
	switch {
	case ev.Outcome != SwapWon && ev.Outcome != SwapLost:
	case m.owner.MayRunAlone():
		m.cutSession()
		m.toPromoting(promoteFree, Released, r.dropWhy)
	default:
		m.checkRecordProtected()
	}
}

// handleTimer continues a remedy for which no answer has come.
func (r *remedy) handleTimer() {
	m := r.m
	switch {
	case r.isDropping():
		// The secondary ends its copy only if it can waive. The primary then continues in Claiming.
		r.hasAsked = m.askForWaiver(m.partner, m.session, r.dropWhy, r.hasAsked)
		r.writeRecord()
	case r.offer.fault != noFault && m.clock.now < r.offerEnd:
		r.sendOffer()
	case r.offer.fault != noFault:
		r.stay("it has not answered within " + m.cfg.SwitchWait.String())
	case m.unusable != "":
		// The session is broken, and no offer is open. Check the local QEMU again.
		m.qemu.check()
	}
}

// offerTakeover asks whether the secondary's host reaches the witness. Without the witness, that
// host could not serve clients after a takeover.
func (r *remedy) offerTakeover(offer takeoverOffer) {
	m := r.m
	// Only a failed write replaces an open offer.
	if r.offer.fault != noFault && offer.fault != failedWrite {
		return
	}
	r.offer, r.offerEnd = offer, m.clock.now+m.cfg.SwitchWait
	r.sendOffer()
}

// sendOffer sends the offer, and waits for the answer until the offer ends.
func (r *remedy) sendOffer() {
	m := r.m
	// Without a reason the question would be about a planned move, which a drained host refuses.
	reason := cmp.Or(r.offer.tell, "its copy of the VM has a fault")
	m.peers.send(m.partner, HandOver{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(reason), Check: true})
	m.clock.set(timerRemedy, r.offerEnd-m.clock.now)
}

// handleRefusal takes the answer of a host that cannot take over now.
func (r *remedy) handleRefusal(msg Refused) {
	m := r.m
	switch {
	case r.offer.fault == noFault:
	case msg.Cause == CauseDrained:
		// A drained host refuses only planned moves, so this is the late answer to another question.
		// The answer to the offer is still to come.
	case r.offer.fault != hungQEMU && m.clock.now+2*m.cfg.RecordPoll < r.offerEnd:
		// Ask again: staying here loses the healthy copy, and etcd may only be electing a leader.
		m.clock.set(timerRemedy, m.cfg.RecordPoll)
	default:
		r.stay(msg.Reason)
	}
}

// leave has the secondary take over, as in a switchover: the QEMU here is kept until the other copy
// serves clients, and the VM continues here if the other host has no copy after all.
func (r *remedy) leave() {
	m, offer := r.m, r.offer
	m.out.emit(HoldAll{}) // this copy may still run while the other host takes over
	m.out.emit(CutSession{Session: m.session})
	m.become(Switching, Primary, offer.reason+"; host "+m.partner+" is to take over")
	m.switching.fault = clip(offer.tell)
	m.switching.requestTakeover()
	m.clock.set(timerPoll, m.cfg.RecordPoll)
}

// stay withdraws the offer and keeps the VM on this host, where it is no worse off than an
// unprotected VM. obstacle is why the other host does not take over.
func (r *remedy) stay(obstacle string) {
	m, offer := r.m, r.offer
	r.offer = takeoverOffer{}
	why := offer.reason + "; host " + m.partner + " does not take over, because " + obstacle
	switch offer.fault {
	case hungQEMU: // the offer is repeated for as long as QEMU hangs
		m.qemu.warnSlow(why)
		m.clock.set(timerRemedy, m.cfg.RecordPoll)
	case failedWrite:
		m.toClaiming(claim{how: Released}, why)
	case crashedOS:
		m.out.warn(why)
		m.crash.mustStay = true
		if m.judgeCrash(); r.nextDrop != "" {
			r.dropSecondary(r.nextDrop)
		}
	}
}
