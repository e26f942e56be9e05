package driver

import (
	"sync"
	"time"

	"colod/compare"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/driver/supervise/lag"
	"colod/coordinator/pair"
	"colod/proxy"
	"colod/qmp/relay"
)

// This file measures how long the VM waits for the other host. The supervision's judge (package
// lag) decides from these figures whether a slow host holds the VM back.
//
// Terms and names from other files:
//   - A session (type protection) is the time in which one primary and one secondary belong
//     together (sessions.go).
//   - A divergence is a difference between the outputs of the two copies, or output that only one
//     copy has sent in time. The data paths find it, and a checkpoint follows.
//   - The relay carries the VM's state to the secondary. Forward counts the bytes of that state,
//     and Wire those that crossed the network.
//   - A session's Lead lets its primary run ahead: it resumes before the secondary has loaded
//     the checkpoint (checkpoint_lead.go).
//   - d.barrier keeps other work on QEMU out of a checkpoint. It is closed from the trigger until
//     the checkpoint's end (checkpoint_turns.go).
//   - d.speaking says that this host has the primary.

// waits collects the VM's waits for a host, between two checks by the judge.
type waits struct {
	mu      sync.Mutex
	outputs lag.Session // the counters of the data paths

	isLate          bool          // the next checkpoint is needed because the secondary was late
	lateCheckpoints uint64        // the number of such checkpoints
	lateWait        time.Duration // how long output waited before those checkpoints
}

// takeOutputs stores the counters of the data paths, one for each network card.
func (w *waits) takeOutputs(cards []proxy.Stats) {
	var sum lag.Session
	for _, c := range cards {
		sum.OutputWait += c.SecondaryLate
		sum.SecondaryFirst, sum.PrimaryFirst = sum.SecondaryFirst+c.SecondaryFirst, sum.PrimaryFirst+c.PrimaryFirst
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.outputs = sum
}

// weighLateWait returns how much of a wait that a checkpoint has ended counts against the
// secondary. The first 50 ms do not count, because they cover the round trip to a distant host. A
// longer comparison timeout than the default is the primary's own choice, so that part must count
// neither for nor against the secondary. Counting half of it achieves that, because the judge takes
// the other half for time in which the VM works.
func weighLateWait(waited time.Duration) time.Duration {
	const roundTrip, defaultTimeout = 50 * time.Millisecond, 200 * time.Millisecond
	return max(min(waited, defaultTimeout)-roundTrip, 0) + max(waited-defaultTimeout, 0)/2
}

// takeDivergence notes if the divergence means that the secondary has sent nothing in time. A
// secondary that has sent different output does not count as late.
func (w *waits) takeDivergence(d *compare.Divergence) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isLate = w.isLate || d.Reason == compare.ReasonSilenceSecondary && !d.Passed
}

// takeCheckpoint notes how long output had waited when a checkpoint began.
func (w *waits) takeCheckpoint(waited time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isLate {
		w.lateCheckpoints++
		w.isLate, w.lateWait = false, w.lateWait+weighLateWait(waited)
	}
}

// readCounters returns what has been counted, across all sessions.
func (w *waits) readCounters() lag.Session {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.outputs
	s.LateCheckpoints, s.OutputWait = w.lateCheckpoints, s.OutputWait+w.lateWait
	return s
}

// readWaits tells the supervision what the VM waits for now. onState says that QEMU may be waiting
// for the other host on the state connection, so that its monitor does not answer.
func (d *Driver) readWaits(h *qemuHandle) (onState bool, a supervise.Awaits) {
	a.KeepSlow = d.Config().KeepSlow
	s := d.Sessions.shared.Load()
	if s == nil {
		return false, a
	}
	a.Backlog, a.Pause, a.Copying, a.IsSecondary = s.disks.Backlog(), h.paused.now(), s.Copying(), !d.speaking.Load()
	a.Request = a.Backlog.Oldest
	if r := s.Relay(); r != nil && !a.IsSecondary && s.Ctx.Err() == nil {
		a.Session = d.waits.readCounters()
		st := r.Stats()
		a.Session.Name, a.Session.Checkpoints, a.Session.StateBytes = s.Name, st.Checkpoints, st.Forward
		if st.Wire > 0 { // a page that is only compared takes far less time than one that is sent
			a.Session.StateBytes = st.Wire + st.Forward/8
		}
		switch {
		case st.Phase == relay.Loading, st.Phase == relay.Transferring && (st.Unread || !a.Pause && s.findLead().IsAhead()):
			// The secondary has to act: it loads the state, has not read all that was sent, or
			// still lacks a checkpoint from which the primary has already resumed.
			a.Session.Turn = lag.OtherTurn
		case st.Phase == relay.Transferring, st.Phase == relay.Idle && d.barrier.isClosed():
			// The state is being sent, or a checkpoint was triggered and has no reply yet. Either
			// QEMU may be the slow one.
			a.Session.Turn = lag.EitherTurn
		}
	}
	return s.Waits(), a
}

// reportHeldBack gives the pair machine a verdict of the judge. It leaves out a primary's slow
// disk, which is only a warning, because nothing shows that the other host's disk would be faster.
func (d *Driver) reportHeldBack(v lag.Verdict) {
	h := d.qemu.Load()
	if h == nil || v.Part == lag.OwnDisk && d.speaking.Load() {
		return
	}
	by := pair.ThisHost
	switch v.Part {
	case lag.OtherDisk:
		by = pair.OtherDisk
	case lag.OtherQEMU:
		by = pair.OtherQEMU
	}
	d.post(pair.HeldBack{QEMU: h.id, By: by, Reason: v.Reason, IsSilent: v.IsSilent, IsOvertaken: v.IsOvertaken})
}
