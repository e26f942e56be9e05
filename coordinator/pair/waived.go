package pair

// A primary that has lost its secondary has to win the ownership record before it releases output
// alone, because the secondary may win the record too. A waiver avoids that wait. Once the
// secondary's QEMU has ended, its host promises that it has not claimed the record, and will not.
// Only the primary can then change a record that names both hosts, so the primary continues
// although the witness does not answer. docs/dev/arbitration.md has the whole argument.
//
// A waiver holds for one session. The next session begins only after the record has been won,
// because a host that runs a secondary may claim a record that names it. A session is one copy of
// the VM to a secondary, and the protection that follows. To claim is to try to write the own host
// into the record as the only one.
//
// The heir's note is the secondary's stored note that its disks are current. It would allow that
// host to start the VM from its disks, so it is deleted before the waiver is given.
// saveDisksCurrent(0) deletes it, and m.disks.SaveOp is not 0 meanwhile (coldstart.go).

// waiver is the last session that has ended here as a secondary, without a claim.
type waiver struct {
	session    string
	isNoteKept bool // the heir's note could not be deleted, so the waiver would not be true
}

// waive notes that the session ends here without a claim. It is called before the session is
// forgotten.
func (m *Machine) waive() {
	// A secondary in Claiming may have sent its claim already, so it can promise nothing.
	if m.session != "" && m.role == Secondary && m.state != Claiming && m.secondary.waived.session != m.session {
		m.secondary.waived.session = m.session
		m.saveDisksCurrent(0)
	}
}

// findWaiver returns the session for which this host gives its waiver, or "". A QEMU that has died
// counts as ended, although a disk that hangs may keep one of its threads alive.
func (m *Machine) findWaiver() string {
	hasEnded := (m.state == Ready || m.state == Fenced) && m.qemu.id == 0 && m.qemu.launching == 0
	if !hasEnded || m.disks.SaveOp != 0 || m.secondary.waived.isNoteKept {
		return ""
	}
	return m.secondary.waived.session
}

// askForWaiver asks the secondary of a session to end its copy, and reports whether it has ever
// been asked. The request is repeated, because a connection that breaks may lose it.
func (m *Machine) askForWaiver(host, session, why string, wasAsked bool) bool {
	// The secondary is kept if clients reach its host better, or if this host is shutting down. The
	// other host should run the VM then.
	if s := m.peers.lastStatus(host); s == nil || s.NetworkLost < m.net.now || m.handover.on {
		return wasAsked
	}
	if !wasAsked {
		m.out.warn("the witness does not answer, so host " + host + " is asked to end its copy: " + why)
		if m.quit {
			m.clock.set(timerQuit, 2*m.cfg.QuitWait)
		}
	}
	m.peers.send(host, Abort{Session: session, Reason: clip(why)})
	return true
}

// retryWaiver tries again to delete the heir's note, because the primary still waits for the
// waiver.
func (m *Machine) retryWaiver(session string) {
	if session == m.secondary.waived.session && m.secondary.waived.isNoteKept && m.disks.SaveOp == 0 {
		m.saveDisksCurrent(0)
	}
}
