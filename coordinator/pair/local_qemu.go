package pair

import "time"

// localQEMU tracks the QEMU process that runs the VM's copy on this host. An operation is an action
// for the driver, with a number that its result repeats (outbox.go). To free QEMU is to make it
// leave COLO, so that it runs without the other copy.
type localQEMU struct {
	out   *outbox
	clock *clock

	id uint64 // the operation that launched or found QEMU; 0 = there is no QEMU

	// Operations whose results are awaited; 0 = none.
	finding, launching, ending, checking, freeing, pausing, resuming, resetting uint64

	paused          bool    // the VM is paused, and not for a checkpoint
	keepPaused      bool    // an operator wants the VM paused, on whichever host it runs
	resumeWhenFreed bool    // colod paused the VM, and resumes it once QEMU has left COLO
	halt            halting // why QEMU has paused the VM without being asked

	foundAsSecondary bool // the previous colod left this QEMU behind as a secondary
	// no QEMU of colod's was found at the start, but a QEMU runs the VM here without colod
	unmanaged    bool
	migrating    bool // another program is migrating the VM
	migratedAway bool // another program migrated the VM; this QEMU is the leftover source

	// the VM has powered off and may still be reset; the field QEMU is 0 if not
	poweredOff  VMShutdown
	slow        slowness      // the failed attempts to make QEMU leave COLO
	slowAt      time.Duration // when QEMU was last reported not to answer
	coldStartAt time.Duration // when the VM was booted here; 0 if it was found, adopted or copied
}

// isActive reports whether there is a QEMU that is not being ended.
func (qemu *localQEMU) isActive() bool { return qemu.id != 0 && qemu.ending == 0 }

// isGone reports whether there is no QEMU, and none is being launched or ended.
func (qemu *localQEMU) isGone() bool { return qemu.id == 0 && qemu.ending == 0 && qemu.launching == 0 }

// longAge is reported as the age of a VM whose start time is unknown. Such a VM then counts as
// older than one that has just booted, which matters if two hosts run it (see yieldToStranger).
const longAge = 24 * time.Hour

// slowReportGap is how long the driver must not have reported QEMU as slow for QEMU to count as
// healthy again.
const slowReportGap = 10 * time.Second

// check asks QEMU's monitor for a sign of life.
func (qemu *localQEMU) check() {
	qemu.checking = qemu.out.newOp()
	qemu.out.emit(CheckQEMU{Op: qemu.checking})
}

// free ends COLO on this host, so that QEMU runs without its peer.
func (qemu *localQEMU) free() {
	qemu.clock.clear(timerFree)
	qemu.freeing = qemu.out.newOp()
	qemu.out.emit(FreeQEMU{Op: qemu.freeing, Again: qemu.slow.tries > 0})
}

// isBeingFreed reports whether QEMU has yet to leave COLO.
func (qemu *localQEMU) isBeingFreed() bool { return qemu.freeing != 0 || qemu.clock.isSet(timerFree) }

// clearSlowness forgets that QEMU did not answer.
func (qemu *localQEMU) clearSlowness() {
	qemu.slow = slowness{}
	qemu.clock.clear(timerFree)
}

// warnSlow warns once each time that QEMU stops answering. The driver repeats its report every few
// seconds.
func (qemu *localQEMU) warnSlow(text string) {
	if qemu.slowAt == 0 || qemu.clock.now-qemu.slowAt > slowReportGap {
		qemu.out.warn(text)
	}
	qemu.slowAt = max(qemu.clock.now, 1) // 0 means never
}

// resume resumes the paused VM.
func (qemu *localQEMU) resume() {
	qemu.resumeWhenFreed = false
	qemu.resuming = qemu.out.newOp()
	qemu.out.emit(ContVM{Op: qemu.resuming})
}

// clearHalt forgets why the VM was paused, because it runs again or has a new QEMU.
func (qemu *localQEMU) clearHalt() {
	qemu.halt = halting{}
	qemu.clock.clear(timerHalt)
}

// age returns how long the VM has run here since its cold start. It is 0 without a QEMU, and on a
// secondary.
func (qemu *localQEMU) age(role Role) time.Duration {
	switch {
	case qemu.id == 0 || role == Secondary:
		return 0
	case qemu.coldStartAt == 0:
		return longAge
	}
	return max(qemu.clock.now-qemu.coldStartAt, time.Millisecond)
}
