package pair

import "time"

// localQEMU tracks the QEMU process that runs the VM's copy on this host.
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

	// the VM has powered off and may still be reset; the field VM is 0 if not
	poweredOff  VMShutdown
	slow        slowness      // the failed attempts to make QEMU leave COLO
	slowAt      time.Duration // when QEMU was last reported not to answer
	coldStartAt time.Duration // when the VM was booted here; 0 if it was found, adopted or copied
}

// isActive reports whether there is a QEMU that is not being ended.
func (vm *localQEMU) isActive() bool { return vm.id != 0 && vm.ending == 0 }

// isGone reports whether there is no QEMU, and none is being launched or ended.
func (vm *localQEMU) isGone() bool { return vm.id == 0 && vm.ending == 0 && vm.launching == 0 }

// longAge is reported as the age of a VM whose start time is unknown. Such a VM then counts as
// older than one that has just booted, which matters if two hosts run it (see yieldToStranger).
const longAge = 24 * time.Hour

// slowReportGap is how long the driver must not have reported QEMU as slow for QEMU to count as
// healthy again.
const slowReportGap = 10 * time.Second

// check asks QEMU's monitor for a sign of life.
func (vm *localQEMU) check() {
	vm.checking = vm.out.newOp()
	vm.out.emit(CheckVM{Op: vm.checking})
}

// free ends COLO on this host, so that QEMU runs without its peer.
func (vm *localQEMU) free() {
	vm.clock.clear(timerFree)
	vm.freeing = vm.out.newOp()
	vm.out.emit(FreeVM{Op: vm.freeing, Again: vm.slow.tries > 0})
}

// isBeingFreed reports whether QEMU has yet to leave COLO.
func (vm *localQEMU) isBeingFreed() bool { return vm.freeing != 0 || vm.clock.isSet(timerFree) }

// clearSlowness forgets that QEMU did not answer.
func (vm *localQEMU) clearSlowness() {
	vm.slow = slowness{}
	vm.clock.clear(timerFree)
}

// warnSlow warns once each time that QEMU stops answering. The driver repeats its report every few
// seconds.
func (vm *localQEMU) warnSlow(text string) {
	if vm.slowAt == 0 || vm.clock.now-vm.slowAt > slowReportGap {
		vm.out.warn(text)
	}
	vm.slowAt = max(vm.clock.now, 1) // 0 means never
}

// resume resumes the paused VM.
func (vm *localQEMU) resume() {
	vm.resumeWhenFreed = false
	vm.resuming = vm.out.newOp()
	vm.out.emit(ContVM{Op: vm.resuming})
}

// clearHalt forgets why the VM was paused, because it runs again or has a new QEMU.
func (vm *localQEMU) clearHalt() {
	vm.halt = halting{}
	vm.clock.clear(timerHalt)
}

// age returns how long the VM has run here since its cold start. It is 0 without a QEMU, and on a
// secondary.
func (vm *localQEMU) age(role Role) time.Duration {
	switch {
	case vm.id == 0 || role == Secondary:
		return 0
	case vm.coldStartAt == 0:
		return longAge
	}
	return max(vm.clock.now-vm.coldStartAt, time.Millisecond)
}
