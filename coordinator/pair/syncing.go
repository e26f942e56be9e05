package pair

import (
	"cmp"
	"fmt"
	"time"

	"colod/coordinator/witness"
)

// This file handles Syncing on both hosts. A synchronisation makes an unprotected VM protected: the
// other host launches a QEMU, the primary copies the VM into it, and a first checkpoint follows.
// Only then does the primary write the secondary into the ownership record, which allows a
// takeover.
//
// Each synchronisation begins a session, whose ID the messages carry, so that those of an earlier
// attempt are ignored. The partner is the session's other host. A swap is a compare-and-swap of the
// record at the witness.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - m.ckpt is the checkpoint under way (checkpointer.go). The first checkpoint "arms" the
//     secondary.
//   - m.choice is the state of the search for a secondary's host (chooser.go). Its demote has other
//     hosts tried first.
//   - Released, in a claim or a promotion, says that this host was the primary, and releases the
//     output that it holds.
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.
//   - The event restarted says that the other host's colod is a new process, which has lost the
//     session.
//   - timerPhase limits the present step, and timerRetry repeats a request or a read.

// syncStep is the step that a synchronisation has reached.
type syncStep uint8

const (
	// On the primary.
	syncPreparing syncStep = iota + 1 // the other host launches its QEMU
	syncLinking                       // the data paths are being connected
	syncCopying                       // QEMU copies the VM
	syncArming                        // the first checkpoint, from which on output is compared
	syncRecording                     // the secondary is being written into the record
	// On the secondary.
	syncLaunching // QEMU is being launched
	syncWaiting   // waiting for the VM's state, and for the record to name this host
)

// syncingState handles Syncing.
type syncingState struct {
	m *Machine
	syncStage
	// isImageRefused says that the pair machine's reason, in Unprotected or Ready, is a refusal with
	// CauseMustKeepImage. A transition and replaceReason reset it.
	isImageRefused bool
}

// syncStage is the progress of one synchronisation.
type syncStage struct {
	step          syncStep
	why           string // (primary) why the other host was chosen
	isPrimaryLost bool   // (secondary) the primary is lost, and the record is being read
	reread        bool   // (primary) the swap's outcome is unknown; the record is being read
	// refusal is the reason of the previous state, if that names an image that cannot be kept. It
	// is shown until the secondary is launched.
	refusal string
	// beforeCD is the primary's reason from before the other host began to fetch a CD image; "" if
	// it fetches none.
	beforeCD string
}

// beginStage is called before the state changes to Syncing.
func (st *syncingState) beginStage(step syncStep) {
	st.syncStage = syncStage{step: step}
	if st.isImageRefused {
		st.refusal, _ = CutNotProtected(st.m.reason)
	}
}

// repeatsRefused reports whether the previous attempt was refused because of an image, and the
// present attempt may still be refused in the same way.
func (st *syncingState) repeatsRefused() bool {
	return st.m.state == Syncing && st.refusal != "" && (st.step == syncPreparing || st.step == syncLaunching)
}

// toSyncing makes this host, as the primary, begin a synchronisation with the named host.
func (m *Machine) toSyncing(host, reason string) {
	m.sessions++
	m.session, m.partner = fmt.Sprintf("%x-%d", m.boot, m.sessions), host
	m.syncing.beginStage(syncPreparing)
	m.ckpt.reset()
	m.become(Syncing, Primary, reason)
	m.syncing.requestSecondary()
	m.clock.set(timerPhase, m.cfg.StepTimeout)
}

// requestSecondary asks the other host for a secondary. It is repeated on a new connection, because
// the request or its answer may have been lost.
func (st *syncingState) requestSecondary() {
	m := st.m
	m.peers.send(m.partner, Prepare{Session: m.session, Generation: m.owner.Record.Generation, Fingerprint: m.cfg.Fingerprint, Identity: m.cfg.Identity.Report()})
}

// cdPoll is how often the primary repeats its request for a secondary while the other host fetches
// a CD image.
const cdPoll = 500 * time.Millisecond

// waitForCD keeps the synchronisation open while the other host fetches a CD image. That is a part
// of the copy, and no failure. A fetch that never ends is limited like a copy without progress.
func (st *syncingState) waitForCD() {
	m := st.m
	if st.step != syncPreparing { // the answer to a repeated request
		return
	}
	if st.beforeCD == "" {
		st.beforeCD, m.reason = m.reason, "a CD image of the VM is being copied to host "+m.partner
		m.clock.set(timerPhase, m.cfg.SyncTimeout)
		m.sendStatus()
	}
	m.clock.set(timerRetry, cdPoll)
}

// endWaitForCD restores the reason that waitForCD has replaced.
func (st *syncingState) endWaitForCD() {
	if m := st.m; st.beforeCD != "" {
		m.reason, st.beforeCD = st.beforeCD, ""
		m.clock.clear(timerRetry)
		m.sendStatus()
	}
}

// advance moves to the next step, which must be done within limit.
func (st *syncingState) advance(s syncStep, limit time.Duration) {
	st.step = s
	st.m.clock.set(timerPhase, limit)
}

// mayPauseVM reports whether QEMU may pause and resume the primary for the copy. An operator's
// pause has to wait until that is over.
func (st *syncingState) mayPauseVM() bool {
	return st.m.state == Syncing && (st.step == syncCopying || st.step == syncArming)
}

// mayAbort reports whether a synchronisation is under way that is worth ending for a fault. The
// last step is not worth ending, because the record is about to name a secondary that can take
// over.
func (st *syncingState) mayAbort() bool { return st.m.state == Syncing && st.step != syncRecording }

// noteRefusedImage is called on both hosts after a refusal has ended the synchronisation. It marks
// the new state's reason if that names an image that has to be kept.
func (st *syncingState) noteRefusedImage(cause Cause) {
	if m := st.m; cause == CauseMustKeepImage && (m.state == Unprotected || m.state == Ready) {
		st.isImageRefused = true
	}
}

// handleAsPrimary drives the synchronisation on the primary.
func (st *syncingState) handleAsPrimary(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case Received:
		switch msg := ev.Msg.(type) {
		case Prepared:
			if msg.Session == m.session && st.step == syncPreparing {
				st.endWaitForCD()
				m.path.linked = true
				st.advance(syncLinking, m.cfg.StepTimeout)
				m.out.emit(Link{Session: m.session})
			}
		case Refused:
			if msg.Session == m.session && msg.Fetches {
				st.waitForCD()
			} else if msg.Session == m.session {
				st.abort("host " + m.partner + " refused to run a secondary: " + msg.Reason)
				st.noteRefusedImage(msg.Cause)
			}
		case PeerQEMUDied:
			if msg.Session == m.session {
				st.abort("QEMU on host " + m.partner + " ended: " + msg.Reason)
			}
		case COLOBroken:
			if msg.Session == m.session && msg.Cause == CauseSlowPart {
				m.noteSickPart(msg)
			} else if msg.Session == m.session {
				st.abort("host " + m.partner + " no longer receives the VM's state: " + msg.Reason)
			}
		}
	case Linked:
		if st.step != syncLinking {
			return
		}
		if ev.Err != "" {
			st.abort("the data paths cannot be connected: " + ev.Err)
			return
		}
		st.advance(syncCopying, m.cfg.SyncTimeout)
		m.out.emit(Copy{Session: m.session})
	case CopyMoved:
		if st.step == syncCopying && ev.Session == m.session {
			m.clock.set(timerPhase, m.cfg.SyncTimeout)
			m.peers.send(m.partner, m.buildStatus()) // makes the secondary extend its deadline too
		}
	case Copied:
		if st.step != syncCopying {
			return
		}
		if ev.Err != "" {
			if ev.Permanent {
				m.choice.permanentErr = ev.Err
			}
			st.abort("the VM cannot be copied: " + ev.Err)
			return
		}
		st.step = syncArming
		m.clock.clear(timerPhase)
		m.ckpt.beginArming(ev.Memory)
	case Swapped:
		st.handleSwap(ev)
	case RecordRead:
		st.handleRead(ev)
	case PeerUp:
		if st.step == syncPreparing {
			st.requestSecondary()
		}
	case PeerDown:
		st.abort("host " + m.partner + " is lost: " + ev.Reason)
	case restarted:
		st.abort("colod on host " + m.partner + " was started again")
	case LinkLost:
		st.abort("the link between the data paths is lost: " + ev.Reason)
	case COLOExit:
		if st.step >= syncCopying {
			st.abort("QEMU ended COLO: " + ev.Reason)
		}
	case QEMUDied:
		if st.step == syncRecording {
			// The record may already name the secondary, which has a complete copy.
			m.handOver("QEMU on this host died: "+ev.Reason, "its QEMU died: "+ev.Reason)
			return
		}
		m.peers.send(m.partner, Abort{Session: m.session, Reason: clip("the primary's QEMU died: " + ev.Reason)})
		m.cutSession()
		m.handleLostQEMU(ev.Reason)
	case VMShutdown:
		m.handlePrimaryShutdown(ev)
	case Quit:
		st.abort(m.quitWhy)
	case Diverged:
		m.ckpt.pending.add(ev.Reason)
	case expired:
		switch {
		case st.step == syncRecording && ev.t == timerRetry:
			m.readRecord()
		case st.step == syncPreparing && ev.t == timerRetry:
			st.requestSecondary()
		case st.step == syncArming:
			m.checkpointEvent(ev)
		case ev.t == timerPhase:
			st.abort(fmt.Sprintf("no progress within the time allowed (%s)", st.name()))
		}
	default:
		if st.step == syncArming {
			m.checkpointEvent(ev)
		} else {
			m.trackPause(ev)
		}
	}
}

// name describes the present step for people.
func (s syncStage) name() string {
	switch s.step {
	case syncPreparing:
		if s.beforeCD != "" {
			return "copying a CD image"
		}
		return "preparing the secondary"
	case syncLinking:
		return "connecting the data paths"
	case syncCopying:
		return "copying the VM"
	case syncArming:
		return "first checkpoint"
	case syncRecording:
		return "writing the ownership record"
	case syncLaunching:
		return "launching the secondary"
	case syncWaiting:
		return "waiting for the VM's state"
	}
	return "synchronising"
}

// recordSecondary writes the secondary into the record. That is safe after the first checkpoint,
// because no output is released without the secondary's agreement from then on.
func (st *syncingState) recordSecondary() {
	m := st.m
	st.advance(syncRecording, m.cfg.StepTimeout)
	reason := "protected by host " + m.partner
	if st.why != "" {
		reason += ": " + st.why
	}
	m.swapRecord(witness.Record{Primary: m.cfg.Self, Secondary: m.partner}, reason)
}

// handleSwap handles the outcome of recordSecondary.
func (st *syncingState) handleSwap(ev Swapped) {
	m := st.m
	if st.step != syncRecording {
		return
	}
	switch ev.Outcome {
	case SwapWon:
		m.toProtectedPrimary()
	case SwapLost:
		m.handleChangedRecord()
	default:
		st.reread = true
		m.clock.set(timerRetry, m.cfg.RecordPoll)
	}
}

// handleRead resolves a swap with an unknown outcome.
func (st *syncingState) handleRead(ev RecordRead) {
	m := st.m
	switch {
	case m.owner.Record.Primary != m.cfg.Self || m.owner.Record.Ended:
		m.handleChangedRecord()
	case st.step != syncRecording || !st.reread:
		// No swap waits for this read.
	case ev.Err != "" && st.mayAwaitWitness():
		m.clock.set(timerRetry, m.cfg.RecordPoll)
	case ev.Err != "":
		st.abort("the ownership record cannot be written: " + ev.Err)
	case m.owner.Record == m.owner.Proposed: // the swap was applied
		m.toProtectedPrimary()
	default:
		st.reread = false
		st.recordSecondary()
	}
}

// mayAwaitWitness reports whether a finished copy can wait longer for the record to be written, as
// while etcd elects a leader. No checkpoint is taken in this step, so output that differs would
// wait too.
func (st *syncingState) mayAwaitWitness() bool {
	m := st.m
	began := m.clock.deadlines[timerPhase] - m.cfg.StepTimeout
	return m.ckpt.pending.empty() && m.clock.now-began < m.cfg.SwitchWait
}

// handleChangedRecord handles an ownership record that somebody else has changed while this host is
// the primary.
func (m *Machine) handleChangedRecord() {
	if m.owner.Record.Ended {
		m.toStopped(m.owner.Record.Reason, stopEnd)
		return
	}
	if m.owner.Record.Primary == m.cfg.Self {
		// An earlier colod on this host has written the record. Claim it as it is now.
		m.toClaiming(claim{how: Released}, "the ownership record was changed: "+m.owner.Record.String())
		return
	}
	m.toFenced("another host is the primary: " + m.owner.Record.String())
}

// abort gives up a synchronisation that has failed, which delays the next one.
func (st *syncingState) abort(reason string) {
	m := st.m
	// The other host may still report the true cause of the failure (see nameLateCause).
	m.choice.broken = brokenStream{m.session, reason}
	m.choice.failures++
	m.choice.none = true
	m.choice.demote(m.partner) // other hosts are tried first
	st.giveUp(reason)
}

// giveUp ends the synchronisation. The VM continues unprotected.
func (st *syncingState) giveUp(reason string) {
	m := st.m
	m.peers.send(m.partner, Abort{Session: m.session, Reason: clip(reason)})
	step := st.step
	switch {
	case step == syncRecording:
		// The record may already name the secondary, so this host has to win it before it continues
		// alone.
		m.toClaiming(claim{how: Released}, reason)
	case step == syncPreparing: // QEMU and the data path are unchanged
		m.cutSession()
		m.toUnprotected(NotProtected + reason)
	default:
		m.cutSession()
		m.toPromoting(promoteFree, Released, NotProtected+reason)
	}
}

// handleAsSecondary follows the synchronisation on the secondary.
func (st *syncingState) handleAsSecondary(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case QEMULaunched:
		if ev.Err != "" {
			m.peers.send(m.partner, Refused{Session: m.session, Reason: clip(ev.Err), Cause: cmp.Or(ev.Cause, CauseOther)})
			m.toReady("the secondary could not be launched: " + ev.Err)
			st.noteRefusedImage(ev.Cause)
			return
		}
		st.step = syncWaiting
		m.peers.send(m.partner, Prepared{Session: m.session})
		m.sendStatus()
	case Linked:
		if ev.Err != "" {
			m.out.warn("the data paths cannot be connected: " + ev.Err)
			return
		}
		m.path.linked = true
	case VMStopped:
		m.out.emit(SecondaryStopped{At: ev.At})
	case VMResumed:
		m.out.emit(SecondaryResumed{At: ev.At})
		// The primary's state has overwritten this copy, which has only a crash that came with it.
		m.resetCrash(m.peers.reportedCrash(m.partner))
	case Received:
		switch msg := ev.Msg.(type) {
		case Armed:
			if msg.Session == m.session && msg.Record.VM == m.cfg.VM && msg.Record.Secondary == m.cfg.Self {
				m.owner.Learn(msg.Record)
				m.toProtectedSecondary()
			}
		case Abort:
			if msg.Session == m.session {
				m.toFenced("host " + m.partner + " gave up: " + msg.Reason)
			}
		case PeerQEMUDied:
			if msg.Session == m.session {
				st.handlePrimaryLoss(m.partner + ": " + msg.Reason)
			}
		case PeerEnded:
			m.toStopped("ended on host "+m.partner+": "+msg.Reason, stopEnd)
		case Status:
			if ev.From == m.partner && msg.Session == m.session && msg.State == Syncing && m.clock.isSet(timerPhase) {
				st.extendDeadline()
			}
		}
	case RecordRead:
		// A failed read is repeated, unless the witness went back to an older record. Such a
		// witness will never name this copy.
		if st.isPrimaryLost && ev.Err != "" && !m.owner.IsStale() {
			m.clock.set(timerRetry, m.cfg.RecordPoll)
			return
		}
		if st.isPrimaryLost {
			st.takeOverOrEnd()
		}
	case PeerDown:
		st.handlePrimaryLoss("host " + m.partner + " is lost: " + ev.Reason)
	case restarted:
		st.handlePrimaryLoss("colod on host " + m.partner + " was started again")
	case QEMUDied:
		m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(ev.Reason)})
		m.toReady("QEMU on this host died: " + ev.Reason)
	case VMShutdown:
		m.out.warn("the secondary shut down: " + ev.Reason)
	case Quit:
		m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: m.quitWhy})
		m.toFenced(m.quitWhy)
	case expired:
		switch ev.t {
		case timerPhase:
			st.handlePrimaryLoss("no protection within the time allowed")
		case timerRetry:
			m.readRecord()
		}
	}
}

// extendDeadline gives the secondary more time than the primary has, so that the primary is the one
// that ends a stalled copy.
func (st *syncingState) extendDeadline() {
	m := st.m
	m.clock.set(timerPhase, m.cfg.SyncTimeout+2*m.cfg.StepTimeout)
}

// handlePrimaryLoss reads the ownership record, because only the record shows whether this copy may
// already take over.
func (st *syncingState) handlePrimaryLoss(reason string) {
	m := st.m
	m.reason = reason
	if st.step == syncLaunching { // there is no copy yet, so the record cannot name it
		m.toFenced(reason)
		return
	}
	st.isPrimaryLost = true
	m.rereadRecord()
}

// takeOverOrEnd takes over if the record names this host as the secondary, and ends the local QEMU
// otherwise.
func (st *syncingState) takeOverOrEnd() {
	m := st.m
	switch {
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.Record.Exists() && m.owner.Record.Secondary == m.cfg.Self:
		// Maintenance holds the takeover back, and only a protected secondary can wait for its end.
		if m.maint.on {
			reason := m.reason
			m.toProtectedSecondary()
			m.secondary.takeOver(claim{how: TakeOver}, reason)
			return
		}
		m.toClaiming(claim{how: TakeOver}, m.reason)
	default:
		m.toFenced(m.reason)
	}
}
