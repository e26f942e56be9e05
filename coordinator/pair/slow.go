package pair

import "time"

// This file handles a local QEMU that does not answer when it is told to leave COLO (to be
// "freed"). sick.go handles a host that is slow, and hung.go a QEMU that stops answering at other
// times.

// slowness describes a local QEMU that has to be freed from COLO, and does not answer.
type slowness struct {
	why   string // the explanation for people; "" if QEMU answers
	tries int    // attempts in a row that failed
}

// freeAgain is the longest wait before such a QEMU is asked again.
const freeAgain = 5 * time.Second

// retryFree schedules another attempt after the local QEMU has failed to leave COLO. That QEMU may
// be the last copy of the VM, and the failure does not prove that it is lost: a host that swaps, a
// busy disk and a busy monitor look the same. So the attempts continue until one succeeds, QEMU
// dies, or an operator ends it.
func (m *Machine) retryFree(why string) {
	if !m.qemu.isActive() {
		return
	}
	first := m.qemu.slow.why == ""
	m.qemu.slow.why = "QEMU on this host does not answer, and colod keeps asking it: " + why +
		"; it may be the only copy of the VM, so colod does not end it (to start the VM from its disks, run colod shutdown VM --now and then colod start VM)"
	m.clock.set(timerFree, doubled(m.cfg.RetryMin/4, freeAgain, m.qemu.slow.tries))
	m.qemu.slow.tries++
	if first {
		m.out.warn(m.qemu.slow.why)
		m.sendStatus()
	}
}
