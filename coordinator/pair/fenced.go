package pair

// fencing belongs to Fenced.
type fencing struct {
	gone bool
}

// toFenced: a VM runs here that must not. It is muted and ended.
func (m *Machine) toFenced(reason string) {
	m.waive()
	m.cut()
	m.fence = fencing{}
	m.become(Fenced, NoRole, reason)
	if m.requests.refuseStops() {
		m.stopped.deleting = false
	}
	if !m.path.muted {
		m.mute()
	}
	m.endVM()
}

func (m *Machine) stepFenced(ev Event) {
	switch ev := ev.(type) {
	case Muted:
		if ev.Err != "" {
			m.out.warn("the VM's output cannot be blocked: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
	case VMGone:
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endVM()
			return
		}
		m.fence.gone = true
	case VMDied:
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
	m.toStandby(m.reason)
}
