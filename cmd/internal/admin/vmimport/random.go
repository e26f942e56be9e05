package vmimport

import (
	"colod/qmp"
	"colod/qmp/disk"
)

// getsEntropyDevice reports whether the VM is given a virtio-rng device. Windows, and a VM
// that needs IDE, may have no driver for it.
func (m *Machine) getsEntropyDevice() bool { return !m.Windows && m.Bus != disk.IDE }

// hideRDRAND lets both copies draw the same random numbers. A VM without the entropy device
// keeps the instruction, so that it does not lose a source of entropy.
func (m *Machine) hideRDRAND() {
	if m.CPU == "" || !m.getsEntropyDevice() || !qmp.HasRDRAND(m.CPU) {
		return
	}
	m.differs("cpu model %s loses RDRAND and RDSEED, which would cost checkpoints: the VM gets its entropy from a virtio-rng device", m.CPU)
	m.CPU += qmp.NoRDRAND
}
