package pair

// A snapshot with the guest's memory needs QEMU's migration, which protection uses as well. So whoever saves the memory first says so, then has the secondary
// given up (OpAlone), and says when it is done. Until then the guest runs unprotected, and only its end is not held up. If its host is to end, the saving is given up.

// savingMemory is why the guest is neither protected, moved nor paused meanwhile.
const savingMemory = "the VM's memory is being saved for a snapshot; wait until that is done"

func (m *Machine) savesMemory(on bool) {
	m.saving = on
	switch {
	case on && m.role == Speaker && (m.state == Protected || m.state == Checkpointing):
		m.choice.restore = true
	case !on && m.state == Solo && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
	m.stopSaving()
}

// stopSaving has the saving given up if the guest has to be copied to another node, or to shut down.
func (m *Machine) stopSaving() {
	if m.saving && (m.handover.on || m.clock.isSet(timerGrace)) {
		m.out.emit(StopSaving{})
	}
}
