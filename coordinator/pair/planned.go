package pair

import (
	"slices"

	"colod/coordinator/witness"
)

// This file has the planned changes of roles, which the primary's host drives. Each runs through
// some of the steps below.
//
// A switchover takes planCheck, planCover, planPause and planGive, and switching.go completes it. A
// failover takes only planCheck, and then ends the primary's QEMU. A move to a third host takes
// planChoose, planReach, planLetGo, planFree and planSync, and a switchover follows if that host is
// to be the primary. release.go describes the steps of a release.
//
// "The record" is the ownership record, and a swap is a compare-and-swap of it at the witness.
// timerGrace is set while the VM is being shut down. Machine.unusable is set while the session is
// broken, and it is not decided yet which copy continues.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - m.choice is the state of the search for a secondary's host (chooser.go). Its demote has other
//     hosts tried first. Its restore has the VM protected again even without automatic protection.
//   - m.remedy gives a faulty secondary up ("drops" it), or offers the secondary a takeover
//     (remedy.go).
//   - m.handover.on says that this host is shutting down (handover.go).
//   - m.saving is set while the VM's memory is being saved for a snapshot.
//   - m.qemu.paused says that the VM is paused, keepPaused that an operator wants it paused, and
//     resumeWhenFreed that colod has paused it and resumes it when QEMU has left COLO.
//   - Released, in a claim or a promotion, says that this host was the primary, and releases the
//     output that it holds.
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.
//   - explainUnreachable and explainDamage object to a host on which clients would not reach the
//     VM, or whose disks are damaged.

// planStep is the step that a planned change of roles has reached on the primary.
type planStep uint8

const (
	planNone   planStep = iota
	planChoose          // checking that the target can run the secondary
	planReach           // checking that this host reaches the witness
	planLetGo           // writing the ownership record without the present secondary
	planFree            // freeing QEMU from COLO with the present secondary
	planSync            // copying the VM to the target
	planCheck           // checking that both hosts reach the witness
	planCover           // taking the last checkpoint before the switchover
	planPause           // pausing the VM
	planGive            // the secondary has been asked to take over
	planUnbind          // (release) preparing the VM's network to work without colod
	planRecord          // (release) writing the ownership record
)

// planner carries out switchovers, failovers, migrations and releases on the primary, one at a
// time.
type planner struct {
	m *Machine
	plan
}

// plan is the planned change of roles under way.
type plan struct {
	step      planStep
	op        Op     // the operation that the plan carries out
	target    string // the host that gets a role
	role      Role   // the role that the target gets
	why       string // why colod began the plan itself; "" if an operator asked
	pausing   uint64 // operation number of the awaited PauseVM
	unbinding uint64 // operation number of the awaited Unbind
	force     bool   // (release) clients' connections may break
	read      bool   // (planCheck) this host has read the record
	agreed    bool   // (planCheck) the other host has read the record
}

// reasonSwitch is the reason of the checkpoint before an exchange of roles.
const reasonSwitch = "switchover"

// askSwitchover handles a request to exchange primary and secondary. It returns why it cannot, or
// "".
func (m *Machine) askSwitchover(a Ask) string {
	switch {
	case m.role == Primary && (m.state == Protected || m.state == Checkpointing):
		return m.planner.beginSwitchover(a, m.partner)
	case m.requests.forward(a):
		m.requests.addForwarded(a)
		return ""
	}
	return "there is no secondary that could take over; " + m.state.Describe(m.reason)
}

// beginSwitchover starts to exchange roles with the secondary. It returns why it cannot, or "".
func (p *planner) beginSwitchover(a Ask, target string) string {
	m := p.m
	if why := p.explainObstacle(); why != "" {
		return why
	}
	if why := m.explainUnreachable(target, "--force"); why != "" && !a.Force {
		return why
	}
	if why := m.explainDamage(target); why != "" && !a.Force {
		return why + "; --force moves the VM anyway"
	}
	m.requests.add(a)
	p.plan = plan{op: a.Op, target: target, role: Primary}
	p.checkBothHosts()
	return ""
}

// beginFailover asks the secondary's host whether it can take over. The local QEMU is ended only
// after that host has agreed, because until then it may be the only usable copy.
func (p *planner) beginFailover(a Ask) string {
	m := p.m
	switch {
	case p.op == OpFailover:
		m.requests.add(a)
		return ""
	case p.step != planNone:
		return "a switchover is under way"
	case m.quit:
		return m.quitWhy
	case m.clock.isSet(timerGrace):
		return "the VM is being stopped"
	case m.unusable != "":
		return "the secondary is being dropped: " + m.unusable
	case m.remedy.isDropping():
		return "the secondary is being dropped: " + m.remedy.dropWhy
	}
	m.requests.add(a)
	p.plan = plan{op: OpFailover, target: m.partner, role: Primary}
	p.checkBothHosts()
	return ""
}

// failover ends the QEMU here and lets the secondary take over.
func (m *Machine) failover() {
	m.planner.plan = plan{}
	m.clock.clear(timerSwitch)
	m.endQEMU()
	m.peers.send(m.partner, HandOver{Session: m.session, Generation: m.owner.Record.Generation, Reason: m.planner.explainHandover("failover")})
	m.idle.givenSession = m.session
	reason := "failover to host " + m.partner + " asked for by an operator"
	if m.handover.on {
		reason = hostEnds + ": host " + m.partner + " is to take over"
	}
	m.awaitTakeover(reason)
}

// explainHandover returns the reason for the takeover that is sent to the other host. how names the
// operation, in case an operator has asked for it.
func (p *planner) explainHandover(how string) string {
	m := p.m
	switch {
	case m.handover.on:
		return itsHostEnds
	case m.planner.why != "":
		return m.planner.why
	}
	return how + " asked for by an operator"
}

// checkBothHosts checks that both hosts reach the witness before the VM is paused or its QEMU is
// ended. Without the witness neither host could serve clients afterwards.
func (p *planner) checkBothHosts() {
	m := p.m
	p.step, p.read, p.agreed = planCheck, false, false
	m.rereadRecord()
	m.peers.send(m.partner, HandOver{Session: m.session, Generation: m.owner.Record.Generation, Check: true})
	m.clock.set(timerSwitch, m.cfg.SwitchWait)
}

// continueIfChecked continues once both hosts have read the record.
func (p *planner) continueIfChecked() {
	m := p.m
	if p.step == planCheck && p.read && p.agreed {
		if p.op == OpFailover {
			m.failover()
			return
		}
		p.step = planCover
		m.clock.clear(timerSwitch)
		m.requestCheckpoint(reasonSwitch)
	}
}

// handleTimeout handles a step that was not done in time.
func (p *planner) handleTimeout() {
	m := p.m
	switch p.step {
	case planCheck:
		if p.op == OpFailover && p.read {
			p.abort("host " + m.partner + " did not confirm within " + m.cfg.SwitchWait.String() + " that it can take over")
			return
		}
		p.abort("the witness has not answered both hosts within " + m.cfg.SwitchWait.String() + ", and without it no host can take over")
	case planReach:
		p.abort("the VM stays where it is: the witness has not answered within " + m.cfg.SwitchWait.String())
	case planLetGo: // the swap's outcome is unknown, so it is repeated
		p.dropSecondary()
	case planPause:
		p.abortAndResume("the VM could not be paused within " + m.cfg.SwitchWait.String())
	}
}

// explainObstacle returns why a planned change of roles cannot begin now, or "".
func (p *planner) explainObstacle() string {
	m := p.m
	switch {
	case p.step != planNone:
		return "a switchover is under way"
	case m.quit:
		return m.quitWhy
	case m.qemu.paused || m.qemu.keepPaused:
		return m.whyPaused() + "; resume it first"
	case m.saving:
		return savingMemory
	case m.clock.isSet(timerGrace):
		return "the VM is being stopped"
	case m.unusable != "":
		return "the secondary is being dropped: " + m.unusable
	case m.remedy.isDropping():
		return "the secondary is being dropped: " + m.remedy.dropWhy
	}
	return ""
}

// askMigrate handles a request to give the host a.Target a role. That needs nothing, a switchover,
// or a move to a third host. It returns why it cannot, or "".
func (m *Machine) askMigrate(a Ask) string {
	isServing := m.role == Primary && (m.state == Protected || m.state == Checkpointing || m.state == Unprotected)
	switch {
	case a.Target == "":
		return "the host to migrate to is missing"
	case !isServing && m.role != Primary && m.requests.forward(a):
		m.requests.addForwarded(a)
		return ""
	case !isServing:
		return m.explainBusy()
	case a.Target == m.cfg.Self && a.Role != Secondary:
		m.requests.reply(a, "") // the VM already runs here
		return ""
	case a.Target == m.cfg.Self && m.state == Unprotected:
		return "there is no secondary that could take over; " + m.state.Describe(m.reason)
	case a.Target == m.cfg.Self:
		// The primary's host is to become the secondary.
		return m.planner.beginSwitchover(a, m.partner)
	case m.state != Unprotected && a.Target == m.partner && a.Role == Secondary:
		m.requests.reply(a, "") // the target runs the secondary already
		return ""
	case m.state != Unprotected && a.Target == m.partner:
		return m.planner.beginSwitchover(a, m.partner)
	}
	return m.planner.beginMove(a)
}

// beginMove starts to make another host the secondary. It returns why it cannot, or "".
func (p *planner) beginMove(a Ask) string {
	m := p.m
	if why := p.explainObstacle(); why != "" {
		return why
	}
	if m.qemu.migrating {
		return "another program is migrating the VM"
	}
	// With Config.Outside, the driver may find a host that is not in the VM's list, so its choice
	// judges the target.
	targetHost := m.peers.by[a.Target]
	switch {
	case targetHost == nil && !m.cfg.Outside:
		return "host " + a.Target + " is not a host of this VM; its hosts are " + m.peers.listHosts()
	case targetHost != nil && !slices.Contains(m.peers.listReady(), a.Target) && !m.cfg.Outside:
		return m.peers.explainNotReady(a.Target)
	}
	if why := m.explainUnreachable(a.Target, "--force"); why != "" && a.Role == Primary && !a.Force {
		return why
	}
	role := a.Role
	if role == NoRole {
		role = Secondary
	}
	m.requests.add(a)
	p.plan = plan{step: planChoose, op: a.Op, target: a.Target, role: role}
	m.choice.op = m.out.newOp()
	m.out.emit(Choose{Op: m.choice.op, Ready: []string{a.Target}, Only: true})
	return ""
}

// handleChoice continues once it is known whether the target can run the secondary.
func (p *planner) handleChoice(ev Chosen) {
	if ev.Err == "" && !p.m.peers.isUp(p.target) {
		ev.Err = "host " + p.target + " does not answer"
	}
	switch {
	case ev.Err != "":
		p.abort("the VM stays where it is: " + ev.Err)
	case p.m.state == Unprotected:
		p.syncTarget()
	default:
		p.checkWitness()
	}
}

// checkWitness reads the record before any write, because without the witness the outcome of a
// write would be unknown.
func (p *planner) checkWitness() {
	m := p.m
	p.step = planReach
	m.rereadRecord()
	m.clock.set(timerSwitch, m.cfg.SwitchWait)
}

// handleRead continues after checkWitness.
func (p *planner) handleRead(ev RecordRead) {
	if ev.Err != "" {
		p.abort("the VM stays where it is: the witness cannot be read: " + ev.Err)
		return
	}
	p.m.checkRecordProtected()
	if p.step == planReach {
		p.m.clock.clear(timerSwitch)
		p.step = planLetGo
		p.dropSecondary()
	}
}

// dropSecondary removes the present secondary from the record. The VM stays protected until that
// is written.
func (p *planner) dropSecondary() {
	m := p.m
	if m.owner.SwapOp == 0 {
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, p.explainDrop())
	}
}

// explainDrop returns why the present secondary is dropped.
func (p *planner) explainDrop() string {
	if p.op == OpRelease {
		return "host " + p.m.partner + " is dropped, because the VM is being released"
	}
	return "host " + p.m.partner + " is dropped: host " + p.target + " becomes the secondary"
}

// continueUnprotected continues once the VM runs without the dropped secondary.
func (p *planner) continueUnprotected() {
	if p.op == OpRelease {
		p.m.choice.restore = true // protect the VM again if the release fails
		p.unbindNetwork()
		return
	}
	p.syncTarget()
}

// handleSwap handles the outcome of dropSecondary. While the outcome is unknown, both hosts
// continue as they are, which is safe under the old and the new record. Another swap settles the
// outcome.
func (p *planner) handleSwap(ev Swapped) {
	m := p.m
	// A lost swap is as good as a won one if the record names only this host, as after an earlier
	// swap with an unknown outcome, and no late write can change that.
	isDropRecorded := m.owner.Record.Primary == m.cfg.Self && m.owner.Record.Secondary == "" && !m.owner.Record.Ended && !m.owner.HasUnconfirmedWrite()
	switch {
	case ev.Outcome == SwapWon, ev.Outcome == SwapLost && isDropRecorded:
		reason := p.explainDrop()
		m.clock.clear(timerSwitch)
		p.step = planFree
		m.cutSession()
		m.toPromoting(promoteFree, Released, reason)
	case ev.Outcome == SwapUnknown, ev.Outcome == SwapFailed && m.owner.HasUnconfirmedWrite():
		m.clock.set(timerSwitch, m.cfg.RecordPoll)
	case ev.Outcome == SwapFailed:
		p.abort("the VM stays where it is: the ownership record cannot be written: " + ev.Err)
	default:
		p.abort("the VM stays where it is: the ownership record was changed meanwhile: " + m.owner.Record.String())
		m.checkRecordProtected()
	}
}

// syncTarget makes the target the secondary.
func (p *planner) syncTarget() {
	m := p.m
	why := m.explainCannotProtect()
	if why == "" && !m.peers.isUp(p.target) {
		why = "host " + p.target + " does not answer"
	}
	if why != "" {
		p.abort("host " + p.target + " cannot become the secondary: " + why)
		return
	}
	p.step = planSync
	m.toSyncing(p.target, "host "+p.target+" will run the secondary: asked for by an operator")
	m.syncing.why = "asked for by an operator"
}

// continueProtected continues once the target is the secondary.
func (p *planner) continueProtected() {
	switch {
	case p.step != planSync:
	case p.role == Primary:
		p.checkBothHosts()
	default:
		p.finish()
	}
}

// pauseAfterCheckpoint pauses the VM if the checkpoint that has just ended was the switchover's.
func (p *planner) pauseAfterCheckpoint(rs reasons) {
	m := p.m
	if p.step != planCover || !slices.Contains(rs.list, reasonSwitch) {
		return
	}
	p.step = planPause
	p.pausing = m.out.newOp()
	m.out.emit(PauseVM{Op: p.pausing})
	m.clock.set(timerSwitch, m.cfg.SwitchWait)
}

// handlePause asks the secondary to take over. The paused VM makes no new output, and its
// earlier output is released as the secondary agrees.
func (p *planner) handlePause(ev VMPaused) {
	m := p.m
	if ev.Err != "" {
		p.abortAndResume("the VM cannot be paused: " + ev.Err)
		return
	}
	m.qemu.paused = true
	p.step = planGive
	m.become(Switching, Primary, "hands over to host "+m.partner)
	m.switching.requestTakeover()
	m.clock.set(timerPoll, m.cfg.RecordPoll)
}

// abortAndResume gives the switchover up while the VM is still protected, and resumes the VM.
func (p *planner) abortAndResume(why string) {
	p.abort(why)
	p.m.qemu.resume()
}

// finish ends the plan with success.
func (p *planner) finish() {
	op := p.op
	p.plan = plan{}
	p.m.clock.clear(timerSwitch)
	p.m.requests.answer(op, "")
}

// abort gives the plan up, if there is one.
func (p *planner) abort(why string) {
	m := p.m
	if p.step == planNone {
		return
	}
	op := p.op
	// A VM that was protected, or was about to be, is to be protected again.
	m.choice.restore = m.choice.restore || p.step == planFree || p.step == planSync
	if p.step == planChoose {
		// The plan may have replaced a choice that waited in the queue.
		if m.choice.op = 0; m.state == Unprotected && !m.clock.isSet(timerRetry) {
			m.clock.set(timerRetry, m.choice.backoff(m.promoting.how))
		}
	}
	p.plan = plan{}
	m.clock.clear(timerSwitch)
	m.out.warn(string(op) + ": " + why)
	m.requests.answer(op, why)
}

// followTransition finishes or aborts the plan if the new state s is not among those in which the
// present step takes place.
func (p *planner) followTransition(s State) {
	m := p.m
	var stepStates []State
	switch p.step {
	case planNone:
		return
	case planChoose, planReach, planLetGo, planCheck, planCover, planPause:
		stepStates = []State{Protected, Checkpointing}
		if p.step == planChoose {
			stepStates = append(stepStates, Unprotected)
		}
	case planFree:
		stepStates = []State{Claiming, Promoting, Unprotected, Syncing}
	case planSync:
		stepStates = []State{Syncing, Protected}
	case planUnbind, planRecord:
		stepStates = []State{Unprotected}
		if s == Stopped && m.stopped.letGo { // the request is answered when QEMU is released
			p.plan = plan{}
			m.clock.clear(timerSwitch)
			return
		}
	case planGive:
		// The target has taken over, so the switchover has succeeded.
		if s == Fenced && m.owner.Record.Primary == p.target && !m.owner.Record.Ended {
			p.finish()
			return
		}
		stepStates = []State{Switching}
	}
	if slices.Contains(stepStates, s) {
		return
	}
	if p.step == planPause && p.pausing != 0 {
		m.qemu.resumeWhenFreed = true // the VM may be paused already, or will be
	}
	p.abort(s.Describe(m.reason))
}
