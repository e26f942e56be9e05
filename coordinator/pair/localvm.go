package pair

import "time"

// localVM tracks the guest's VM on this node.
type localVM struct {
	out   *outbox
	clock *clock

	id uint64 // the operation that launched or found it; 0 = there is no VM

	// Operations whose results are awaited; 0 = none.
	finding, launching, ending, checking, freeing, pausing, resuming, resetting uint64

	paused          bool // it was stopped, and not for a checkpoint
	keepPaused      bool // an operator wants the guest paused, on whichever node it runs
	resumeWhenFreed bool // colod paused it, and resumes it once it has left COLO
	halt            halting

	foundAsSecondary bool // the previous colod left it behind as a secondary
	unmanaged        bool // no VM was found at the start, but one runs the guest here without colod
	migrating        bool // another program is migrating the guest
	migratedAway     bool // another program migrated the guest; this VM is the leftover source

	poweredOff  VMShutdown // the guest has switched itself off and may still be reset; VM is 0 if not
	slow        slowness
	slowAt      time.Duration // when it was last reported not to answer
	coldStartAt time.Duration // when the guest was booted here; 0 if it was found, adopted or copied
}

// isActive reports whether there is a VM that is not being ended.
func (vm *localVM) isActive() bool { return vm.id != 0 && vm.ending == 0 }

// isGone reports whether there is no VM, and none is being launched or ended.
func (vm *localVM) isGone() bool { return vm.id == 0 && vm.ending == 0 && vm.launching == 0 }

// longAge is reported as the age of a guest whose start time is unknown.
const longAge = 24 * time.Hour

// slowReportGap is how long the driver must not have reported a VM as slow for it to count as well.
const slowReportGap = 10 * time.Second

// check asks the VM's monitor for a sign of life.
func (vm *localVM) check() {
	vm.checking = vm.out.newOp()
	vm.out.emit(CheckVM{Op: vm.checking})
}

// free ends COLO on this side, so that the VM runs alone.
func (vm *localVM) free() {
	vm.clock.clear(timerFree)
	vm.freeing = vm.out.newOp()
	vm.out.emit(FreeVM{Op: vm.freeing, Again: vm.slow.tries > 0})
}

// isBeingFreed reports whether the VM has yet to leave COLO.
func (vm *localVM) isBeingFreed() bool { return vm.freeing != 0 || vm.clock.isSet(timerFree) }

// clearSlowness forgets that the VM did not answer.
func (vm *localVM) clearSlowness() {
	vm.slow = slowness{}
	vm.clock.clear(timerFree)
}

// warnSlow warns once each time that the VM stops answering. The driver repeats its report every
// few seconds.
func (vm *localVM) warnSlow(text string) {
	if vm.slowAt == 0 || vm.clock.now-vm.slowAt > slowReportGap {
		vm.out.warn(text)
	}
	vm.slowAt = max(vm.clock.now, 1)
}

// resume resumes the paused guest.
func (vm *localVM) resume() {
	vm.resumeWhenFreed = false
	vm.resuming = vm.out.newOp()
	vm.out.emit(ContVM{Op: vm.resuming})
}

// clearHalt forgets why the VM stopped, because it runs again or is a new one.
func (vm *localVM) clearHalt() {
	vm.halt = halting{}
	vm.clock.clear(timerHalt)
}

// age returns how long the guest has run here since its cold start. It is 0 without a VM, and on a
// secondary.
func (vm *localVM) age(role Role) time.Duration {
	switch {
	case vm.id == 0 || role == Secondary:
		return 0
	case vm.coldStartAt == 0:
		return longAge
	}
	return max(vm.clock.now-vm.coldStartAt, time.Millisecond)
}
