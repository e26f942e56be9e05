package pair

import "colod/internal/wiretext"

// promoteStage is what Promoting begins with.
type promoteStage uint8

const (
	promoteLaunch promoteStage = iota + 1 // launch a VM, then speak
	promoteFree                           // a VM runs: free it from COLO, and speak
	promoteSpeak                          // the VM is free, or being freed
)

// promotingState handles Promoting.
type promotingState struct {
	m *Machine
	promotion
}

// promotion is the progress of one stay in Promoting.
type promotion struct {
	how       How
	why       string // it speaks alone; the state's reason may be a failed launch meanwhile
	launching bool   // the VM is being launched, or will be once the former one is gone
	spoken    bool   // the data path is open
	failed    int    // launches in a row that failed
	failure   Cause  // of the last of them; "" if none has failed
	rival     rival  // to which it may still yield
}

// toPromoting: the record names this node and no standby. A VM that runs is
// heard at once, while it is still being freed from COLO: what it said and
// what clients say to it need not wait for that.
//
// This is the only way to speak alone, so the record is looked at once more
// here: if it names a standby after all, or may come to by a write that is
// late, it has to be won first.
func (m *Machine) toPromoting(stage promoteStage, how How, reason string) {
	if !m.forced && !m.owner.MayRunAlone() {
		m.toClaiming(claim{how: how}, reason)
		return
	}
	if m.path.linked && how == Alone {
		how = Released
	}
	m.cfg.Identity.BeginAlone()
	m.promoting.promotion, m.startRequested = promotion{how: how, why: reason}, false
	m.become(Promoting, Speaker, reason)
	switch stage {
	case promoteLaunch:
		m.promoting.launchVM()
	case promoteFree:
		m.vm.free()
		m.promoting.openDataPath()
	case promoteSpeak:
		m.promoting.openDataPath()
	}
}

// launchVM launches the guest's VM, or has it launched once the previous one is gone.
func (st *promotingState) launchVM() {
	st.launching = true
	if st.m.vm.ending == 0 {
		st.m.launch(false)
	}
}

// openDataPath lets the guest's output out, unless a VM has to be launched first.
func (st *promotingState) openDataPath() {
	if !st.launching && !st.spoken && st.m.path.opening == 0 {
		st.m.path.open(st.how)
	}
}

// finishIfReady moves to Solo once the guest runs and its output reaches clients.
func (st *promotingState) finishIfReady() {
	if st.spoken && !st.launching && !st.m.vm.isBeingFreed() {
		st.m.toSolo(st.why)
	}
}

// handleEvent retries each step of the promotion until it succeeds.
func (st *promotingState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case VMLaunched:
		switch {
		case ev.Err != "" && ev.Outside:
			st.abandonAdoption(ev.Err)
			return
		case ev.Err != "":
			st.retryLaunch(ev)
			return
		}
		st.launching, st.rival = false, rival{}
		st.openDataPath()
		st.finishIfReady()
	case VMFreed:
		if ev.Err != "" {
			m.out.warn("the copy on this host is lost: " + ev.Err)
			m.endVM()
			st.launchVM()
			return
		}
		st.openDataPath()
		st.finishIfReady()
	case VMGone:
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endVM()
			return
		}
		if st.launching && m.vm.launching == 0 && !m.clock.isSet(timerRetry) {
			m.launch(false)
		}
	case VMDied:
		m.vm.freeing = 0
		if m.vm.ending != 0 && st.launching {
			return // it was being ended anyway
		}
		if m.startHeld() != "" {
			m.toHeld("QEMU died: " + ev.Reason)
			return
		}
		m.restarts++
		if m.restarts > m.cfg.MaxRestarts {
			m.toStopped("QEMU died again and again: "+ev.Reason, stopKeep)
			return
		}
		m.out.warn("QEMU died and is launched again: " + ev.Reason)
		st.launchVM()
	case VMShutdown:
		m.speakerShutdown(ev)
	case Speaking:
		if !ev.IsUntouched { // some output may have left
			st.rival = rival{}
		}
		if ev.Err != "" {
			m.path.linked = st.how != Alone
			if m.vm.isBeingFreed() {
				return // the VM's answer is awaited
			}
			m.out.warn("the data path cannot be opened: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		st.spoken = true
		st.finishIfReady()
	case RecordRead:
		m.soloRecord(ev)
	case expired:
		switch ev.t {
		case timerRetry:
			if st.launching && m.vm.launching == 0 {
				st.launchVM()
			}
			st.openDataPath()
		case timerGrace:
			m.graceOver()
		}
	}
}

// retryLaunch schedules another launch with backoff. What is missing may still appear, such as a
// file system that is mounted late.
func (st *promotingState) retryLaunch(ev VMLaunched) {
	m, why := st.m, ev.Err
	st.failed++
	wait := doubled(m.cfg.RetryMin, m.cfg.RetryMax, st.failed-1)
	st.failure = CauseStartFailed
	if ev.Cause == CauseUnusableImage {
		st.failure = CauseUnusableImage
	}
	m.reason = wiretext.CannotStart + ": " + why
	m.out.warn(m.reason + "; tried again in " + wait.String())
	m.requests.answerStart(m.reason)
	if st.yield(why) {
		return
	}
	m.clock.set(timerRetry, wait)
	m.sendStatus()
}

// awaitsRetry reports whether the VM has failed to launch, and nothing is under way until the next attempt.
func (st *promotingState) awaitsRetry() bool {
	return st.failed > 0 && st.launching && st.m.vm.isGone() && st.m.owner.SwapOp == 0
}

// soloRecord: a node that speaks alone saw the record.
func (m *Machine) soloRecord(ev RecordRead) {
	if ev.Err != "" {
		if by := m.peers.findNewerPrimary(); by != "" && m.owner.IsStale() {
			m.toFenced("the VM runs on host " + by + " under a newer record than the witness has")
		}
		return
	}
	switch {
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.Record.Speaker != m.cfg.Self:
		m.toFenced("another host is the primary: " + m.owner.Record.String())
	}
}

// abandonAdoption records that the guest keeps running without colod, so that no node starts a
// second one.
func (st *promotingState) abandonAdoption(why string) {
	m := st.m
	m.requests.answerStart(wiretext.CannotStart + ": " + why)
	m.toStopped(ReleasedOn(m.cfg.Self)+": colod could not adopt its QEMU: "+why, stopRecord)
}
