package pair

// A snapshot with the VM's memory needs QEMU's migration, which protection uses as well. So the
// code that saves the memory first sends Saving{On: true}, then has the secondary given up
// (OpAlone), and sends Saving{On: false} when it is done. Until then the VM runs unprotected, and
// is not moved or paused. A shutdown of the VM or of its host does not wait: the saving is given
// up.

// savingMemory is why the VM is neither protected, moved nor paused meanwhile.
const savingMemory = "the VM's memory is being saved for a snapshot; wait until that is done"

// setSaving notes that the saving begins or ends. A VM that was protected is protected again
// afterwards.
func (m *Machine) setSaving(on bool) {
	m.saving = on
	switch {
	case on && m.role == Primary && (m.state == Protected || m.state == Checkpointing):
		m.choice.restore = true
	case !on && m.state == Unprotected && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
	m.stopSaving()
}

// stopSaving has the saving given up if the VM has to be copied to another host, or has to shut
// down.
func (m *Machine) stopSaving() {
	if m.saving && (m.handover.on || m.clock.isSet(timerGrace)) {
		m.out.emit(StopSaving{})
	}
}
