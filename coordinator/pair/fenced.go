package pair

// This file handles the state Fenced: a QEMU on this host must not continue, usually because the
// ownership record names another host. This host blocks the VM's output, ends its own QEMU, and
// then goes to Ready or Stopped. The command that fences another host is a different thing (see
// claiming.go).
//
// To mute is to block the VM's output. A secondary that ends here also gives a waiver, its promise
// not to take over (waived.go). cutSession closes the connections to the other copy.

// fencing is the data of the state Fenced. gone is true once QEMU has ended.
type fencing struct {
	gone bool
}

// toFenced enters Fenced: it blocks the VM's output and ends the local QEMU.
func (m *Machine) toFenced(reason string) {
	m.waive()
	m.cutSession()
	m.fence = fencing{}
	m.become(Fenced, NoRole, reason)
	if m.requests.refuseStops() {
		m.stopped.deleting = false
	}
	if !m.path.muted {
		m.mute()
	}
	m.endQEMU()
}

// stepFenced handles the events of Fenced. It retries both steps until the output is blocked and
// QEMU is gone.
func (m *Machine) stepFenced(ev Event) {
	switch ev := ev.(type) {
	case Muted:
		if ev.Err != "" {
			m.out.warn("the VM's output cannot be blocked: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
	case QEMUGone:
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endQEMU()
			return
		}
		m.fence.gone = true
	case QEMUDied:
		m.sendStatus() // the primary may wait for the waiver
		return
	case expired:
		if ev.t == timerRetry {
			m.mute()
		}
		return
	default:
		return
	}
	if !m.path.muted || !m.fence.gone {
		return
	}
	if m.owner.Known && m.owner.Record.Ended {
		m.toStopped(m.owner.Record.Reason, stopKeep)
		return
	}
	m.toReady(m.reason)
}
