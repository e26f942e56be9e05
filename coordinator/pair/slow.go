package pair

import "time"

// slowness is that of a VM here that has to be freed from its peer, and does not answer.
type slowness struct {
	why   string // for people; "" = it answers
	tries int
}

// freeAgain is the longest wait before such a VM is asked again.
const freeAgain = 5 * time.Second

// notFreed: the VM here did not leave COLO. It may be the last copy of the
// guest, and nothing says that it is lost: a host that swaps, a disk or a
// monitor that is busy look the same. So it is asked again, for as long as it
// takes. Only its death ends that, or an operator.
func (m *Machine) notFreed(why string) {
	if !m.vm.isActive() {
		return
	}
	first := m.vm.slow.why == ""
	m.vm.slow.why = "QEMU on this host does not answer, and colod keeps asking it: " + why +
		"; it may be the only copy of the VM, so colod does not end it (to start the VM from its disks, run colod shutdown VM and then colod start VM)"
	m.clock.set(timerFree, doubled(m.cfg.RetryMin/4, freeAgain, m.vm.slow.tries))
	m.vm.slow.tries++
	if first {
		m.out.warn(m.vm.slow.why)
		m.sendStatus()
	}
}
