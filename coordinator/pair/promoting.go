package pair

// This file handles Promoting, in which a host that may run the VM alone makes it serve clients.
// The host launches QEMU or frees the running QEMU from COLO, opens the data path, and enters
// Unprotected.
//
// To free QEMU is to make it leave COLO. To open the data path is to let the VM's output reach
// clients without comparison.
//
// Terms and names from other files:
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - Alone, Released and TakeOver (type How) say that a new unprotected primary had no other copy,
//     was the primary, or was the secondary. That decides what becomes of its held output.
//   - m.forced says that this host is the primary without having won the ownership record
//     (force.go).
//   - To yield is to give the VM to the other host, the rival, because QEMU cannot be launched here
//     (yield.go).
//   - A start is held while something forbids a boot, such as maintenance. explainHeldStart says
//     why, and toHeld waits in Idle (maintenance.go).
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.
//   - The stop mode says what is left to do on the way to Stopped: nothing (stopKeep), end QEMU
//     (stopEnd), or also write the end into the record (stopRecord).

// promoteStage is the step with which Promoting begins.
type promoteStage uint8

const (
	promoteLaunch promoteStage = iota + 1 // launch QEMU, then open the data path
	promoteFree                           // free the running QEMU from COLO, and open the data path
	promoteSpeak                          // only open the data path: QEMU is free, or being freed
)

// promotingState handles Promoting.
type promotingState struct {
	m *Machine
	promotion
}

// promotion is the progress of one stay in Promoting.
type promotion struct {
	how How // what the data path does with the output that it holds
	// why is why the VM runs unprotected. The state's reason may name a failed launch meanwhile.
	why       string
	launching bool  // QEMU is being launched, or will be once the former QEMU is gone
	isOpen    bool  // the data path is open
	failed    int   // launches in a row that failed
	failure   Cause // cause of the last failed launch; "" if none has failed
	rival     rival // the host to which this host may still yield; see yield.go
}

// toPromoting enters Promoting once the ownership record names this host and no secondary. If QEMU
// runs already, the data path opens at once, while QEMU is still being freed from COLO. Neither the
// VM's held output nor the clients' input has to wait for that.
//
// This is the only way to release output without a secondary, so the record is checked once more
// here. If it names a secondary after all, or a late write may still make it do so, this host has
// to win the record first.
func (m *Machine) toPromoting(stage promoteStage, how How, reason string) {
	if !m.forced && !m.owner.MayRunAlone() {
		m.toClaiming(claim{how: how}, reason)
		return
	}
	// A data path that is still connected to the other host's cannot be opened with Alone.
	if m.path.linked && how == Alone {
		how = Released
	}
	// The history of the disks notes that they get writes from now on that no other host has.
	m.cfg.Identity.BeginAlone()
	m.promoting.promotion, m.startRequested = promotion{how: how, why: reason}, false
	m.become(Promoting, Primary, reason)
	switch stage {
	case promoteLaunch:
		m.promoting.launchQEMU()
	case promoteFree:
		m.qemu.free()
		m.promoting.openDataPath()
	case promoteSpeak:
		m.promoting.openDataPath()
	}
}

// launchQEMU launches QEMU, or has it launched once the previous QEMU is gone.
func (st *promotingState) launchQEMU() {
	st.launching = true
	if st.m.qemu.ending == 0 {
		st.m.launchQEMU(false)
	}
}

// openDataPath lets the VM's output reach clients, unless QEMU has to be launched first.
func (st *promotingState) openDataPath() {
	if !st.launching && !st.isOpen && st.m.path.opening == 0 {
		st.m.path.open(st.how)
	}
}

// finishIfReady moves to Unprotected once the VM runs and its output reaches clients.
func (st *promotingState) finishIfReady() {
	if st.isOpen && !st.launching && !st.m.qemu.isBeingFreed() {
		st.m.toUnprotected(st.why)
	}
}

// handleEvent retries each step of the promotion until it succeeds.
func (st *promotingState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case QEMULaunched:
		switch {
		case ev.Err != "" && ev.Outside:
			// A QEMU runs the VM here without colod, and could not be adopted.
			st.abandonAdoption(ev.Err)
			return
		case ev.Err != "":
			st.retryLaunch(ev)
			return
		}
		st.launching, st.rival = false, rival{} // QEMU runs, so this host no longer yields
		st.openDataPath()
		st.finishIfReady()
	case QEMUFreed:
		if ev.Err != "" {
			m.out.warn("the copy on this host is lost: " + ev.Err)
			m.endQEMU()
			st.launchQEMU()
			return
		}
		st.openDataPath()
		st.finishIfReady()
	case QEMUGone:
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endQEMU()
			return
		}
		if st.launching && m.qemu.launching == 0 && !m.clock.isSet(timerRetry) {
			m.launchQEMU(false)
		}
	case QEMUDied:
		m.qemu.freeing = 0
		if m.qemu.ending != 0 && st.launching {
			return // that QEMU was being ended anyway
		}
		if m.explainHeldStart() != "" {
			m.toHeld("QEMU died: " + ev.Reason)
			return
		}
		m.restarts++
		if m.restarts > m.cfg.MaxRestarts {
			m.toStopped("QEMU died again and again: "+ev.Reason, stopKeep)
			return
		}
		m.out.warn("QEMU died and is launched again: " + ev.Reason)
		st.launchQEMU()
	case VMShutdown:
		m.handlePrimaryShutdown(ev)
	case Speaking:
		if !ev.IsUntouched { // some output may have left
			st.rival = rival{}
		}
		if ev.Err != "" {
			m.path.linked = st.how != Alone
			if m.qemu.isBeingFreed() {
				return // QEMUFreed causes the next attempt
			}
			m.out.warn("the data path cannot be opened: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		st.isOpen = true
		st.finishIfReady()
	case RecordRead:
		m.checkRecordUnprotected(ev)
	case expired:
		switch ev.t {
		case timerRetry:
			if st.launching && m.qemu.launching == 0 {
				st.launchQEMU()
			}
			st.openDataPath()
		case timerGrace:
			m.graceOver()
		}
	}
}

// retryLaunch schedules another launch with backoff. What is missing may still appear, such as a
// file system that is mounted late.
func (st *promotingState) retryLaunch(ev QEMULaunched) {
	m, why := st.m, ev.Err
	st.failed++
	wait := doubled(m.cfg.RetryMin, m.cfg.RetryMax, st.failed-1)
	st.failure = CauseStartFailed
	if ev.Cause == CauseUnusableImage {
		st.failure = CauseUnusableImage
	}
	m.reason = CannotStart + ": " + why
	m.out.warn(m.reason + "; tried again in " + wait.String())
	m.requests.answerStart(m.reason)
	if st.yield(why) { // the other host gets the VM instead
		return
	}
	m.clock.set(timerRetry, wait)
	m.sendStatus()
}

// awaitsRetry reports whether QEMU has failed to launch, and nothing is under way until the next
// attempt.
func (st *promotingState) awaitsRetry() bool {
	return st.failed > 0 && st.launching && st.m.qemu.isGone() && st.m.owner.SwapOp == 0
}

// checkRecordUnprotected handles a read of the ownership record on a primary without a secondary.
// The host gives the VM up if the VM was shut down, or if another host is the primary.
func (m *Machine) checkRecordUnprotected(ev RecordRead) {
	if ev.Err != "" {
		// The witness went back to an older record, so only another host's status can show that the
		// VM has moved.
		if by := m.peers.findNewerPrimary(); by != "" && m.owner.IsStale() {
			m.toFenced("the VM runs on host " + by + " under a newer record than the witness has")
		}
		return
	}
	switch {
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.Record.Primary != m.cfg.Self:
		m.toFenced("another host is the primary: " + m.owner.Record.String())
	}
}

// abandonAdoption records that the VM keeps running without colod, so that no host starts it a
// second time.
func (st *promotingState) abandonAdoption(why string) {
	m := st.m
	m.requests.answerStart(CannotStart + ": " + why)
	m.toStopped(ReleasedOn(m.cfg.Self)+": colod could not adopt its QEMU: "+why, stopRecord)
}
