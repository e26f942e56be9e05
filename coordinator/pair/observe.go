package pair

import (
	"colod/coordinator/pair/internal/coldstart"
	"colod/coordinator/pair/restart"
)

// This file has the first handling of every event, before the handler of the present state sees it.
//
// Terms and names from other files:
//   - takeResult reports whether a result is that of the awaited action, and then ends the wait.
//   - Machine has one field for each part and handler, such as m.wish or m.selection. Most are in
//     the file of the same name. m.owner has the ownership record, m.path is the data path, and
//     m.choice searches for a secondary's host.
//   - Start.Heir is the generation of the record for which the disks here were noted as current.
//   - A wish is a stored request to restart the VM (wish.go).
//   - The event restarted says that the other host's colod is a new process, which has lost the
//     session.

// observe applies the rules that hold in every state. Machine.dispatch calls it before the handler
// of the present state. It updates what the pair machine knows, and drops events that belong to an
// earlier operation, QEMU or session. It reports whether the state's handler is to see the event.
func (m *Machine) observe(ev Event) bool {
	m.ready.dropWithdrawnOffer(ev)
	if id, ok := findQEMUID(ev); ok {
		return id != 0 && id == m.qemu.id && m.observeQEMUEvent(ev)
	}
	switch ev := ev.(type) {
	case Start:
		m.boot, m.disks.Generation = ev.Boot, ev.Heir
		m.cfg.Identity.NoteHeir(ev.Heir)
		m.owner.Restore(ev.Last.Record, ev.Last.Witness, ev.Last.Named)
	case Reconfigured:
		ev.applyTo(&m.cfg)
		m.relistPeers(ev)
		if m.role == Primary && (m.state == Syncing || m.state == Protected || m.state == Checkpointing) {
			// The data path changes its mode and tolerances only between two epochs.
			m.requestCheckpoint(reasonManual)
		} else if m.state == Unprotected && !m.clock.isSet(timerRetry) {
			m.protectAgain()
		}
		return false
	case Quit:
		m.quit, m.owner.WitnessDown = true, false
		if m.quitWhy = "colod is being stopped"; ev.Reconfigured {
			m.quitWhy = "the VM's configuration has changed"
		}
		m.clock.set(timerQuit, m.cfg.QuitWait)
	case Ask:
		if ev.Op == OpHoldStart {
			m.idle.changeHold(ev)
			return false
		}
		// The first of the three that takes the request ends the chain. admit takes all that are
		// left, so no state's handler sees an Ask.
		return !m.namesakes.refuseIfReplaced(ev) && !m.selection.forwardStart(ev) && m.admit(ev)
	case expired:
		return m.observeTimer(ev.t)
	case WitnessMoved:
		m.setWitness(ev.Witness)
		return false
	case RecordRead:
		// yield ends the QEMU here if the record means another machine with this host's name.
		return m.observeRead(ev) && !m.namesakes.yield()
	case Swapped:
		return m.observeSwap(ev) && !m.namesakes.yield()
	case QEMUFound, QEMULaunched, QEMUChecked, QEMUFreed, QEMUGone:
		return m.observeQEMUResult(ev)
	case VMPaused, VMContinued, VMReset:
		m.observeControlResult(ev)
		return false
	case Images, Damaged, Noted:
		m.observeDisks(ev)
		return false
	case PeerUp, PeerDown, restarted:
		return m.observeConnection(ev)
	case Received:
		return m.observeMessage(ev)
	case SecondaryDeaf:
		m.handleSilentSecondary(ev.Reason)
		return false
	case SharedStall:
		if ev.Session == m.session {
			m.remedy.isStallShared = ev.On
		}
		return false
	case Network:
		m.handleNetworkReport(ev)
		return false
	case Wished:
		m.wish.told.Phase = restart.Unknown // forces a new view, for which the driver waits
		m.wish.learn(&ev.View.Wish)
		if ev.View.HasFailed {
			m.wish.failures++
		}
		return false
	case Saving:
		m.setSaving(ev.On)
		return false
	case Unbound:
		if takeResult(&m.planner.unbinding, ev.Op) {
			m.planner.handleUnbind(ev)
		}
		return false
	case Muted:
		if !takeResult(&m.path.muting, ev.Op) {
			return false
		}
		m.path.muted = ev.Err == ""
	case Speaking:
		return takeResult(&m.path.opening, ev.Op)
	case FencedHost:
		return takeResult(&m.claiming.fencing, ev.Op)
	case Chosen:
		return takeResult(&m.choice.op, ev.Op)
	case Copied:
		return ev.Session == m.session
	case Linked:
		return ev.Session == m.session
	case LinkLost:
		return ev.Session == m.session
	}
	return true
}

// observeTimer handles the timers that mean the same in every state. It returns true for the
// others.
func (m *Machine) observeTimer(t timer) bool {
	switch t {
	case timerBehind:
		m.catchUpRecord()
	case timerOwner:
		m.namesakes.pollProtected()
	case timerForce:
		m.forceAgain()
	case timerHalt:
		m.askRunState()
	case timerCrash:
		m.judgeCrash()
	case timerHandover:
		m.handover.expire()
	case timerFree:
		m.qemu.free()
	case timerOff:
		m.finishPowerOff()
	case timerNetwork:
		m.networkSettled()
	case timerQuit, timerNetTry, timerPress, timerHeld, timerWish: // Machine.settle checks them
	default:
		return true
	}
	return false
}

// observeDisks stores news about the VM's disks.
func (m *Machine) observeDisks(ev Event) {
	switch ev := ev.(type) {
	case Images:
		if m.qemu.id == 0 && m.qemu.launching == 0 {
			m.disks.Files = coldstart.Images(ev) // see announceIdentity
		}
	case Damaged:
		if ev != m.damage {
			m.damage, m.disks.Differ = ev, ev.Host == m.cfg.Self
			m.sendStatus()
		}
	case Noted:
		if takeResult(&m.disks.SaveOp, ev.Op) {
			m.handleNoteSaved(ev)
		}
	}
}

// observeConnection tracks which hosts are connected, and reports whether the state's handler is to
// see the event. During a session, the handler sees only the events of the session's other host.
func (m *Machine) observeConnection(ev Event) bool {
	var host string
	switch ev := ev.(type) {
	case PeerUp:
		host = ev.Peer
		m.peers.ensure(host).up = true
		m.peers.send(host, m.buildStatus())
	case PeerDown:
		host = ev.Peer
		m.peers.markDown(host)
		m.requests.failForwarded(host, m.role)
	case restarted:
		host = ev.peer
		m.requests.failForwarded(host, m.role)
	}
	return m.session == "" || host == m.partner
}
