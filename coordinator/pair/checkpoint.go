package pair

import (
	"fmt"
	"strings"
)

// reasons are the different causes of one checkpoint, in their order.
type reasons struct{ list []string }

// maxReasons bounds what one checkpoint remembers; the kinds are few.
const maxReasons = 16

func reasonsOf(r string) reasons { return reasons{[]string{r}} }

func (r *reasons) add(s string) {
	for _, x := range r.list {
		if x == s {
			return
		}
	}
	if len(r.list) < maxReasons {
		r.list = append(r.list, s)
	}
}

func (r reasons) empty() bool { return len(r.list) == 0 }

func (r reasons) String() string { return strings.Join(r.list, ", ") }

// Reasons of checkpoints that begin here; those of divergences are the data path's.
const (
	reasonTimer  = "timer"
	reasonManual = "manual"
)

// Planned says whether a reason of a checkpoint is other than divergence.
func Planned(reason string) bool { return reason == reasonTimer || reason == reasonManual }

// request asks for a checkpoint: now, or after the one under way.
func (m *Machine) request(reason string) {
	m.ckpt.pending.add(reason)
	m.checkpointNow()
}

// checkpointNow begins a checkpoint if one is wanted and nothing stands
// against it. A VM that somebody stopped is left alone: a checkpoint would
// make it run again. So is one that is being resumed, whose STOP and RESUME
// would be taken for the checkpoint's.
func (m *Machine) checkpointNow() {
	if m.state != Protected || m.role != Speaker || m.unusable != "" || m.ckpt.pending.empty() ||
		m.vm.paused || m.vm.pausing != 0 || m.vm.resuming != 0 || m.planner.step == planPause || m.crash.judging {
		return
	}
	rs := m.ckpt.pending
	m.ckpt.pending = reasons{}
	m.become(Checkpointing, Speaker, "checkpoint: "+rs.String())
	m.ckpt.begin(m.cfg.CheckpointTimeout, rs)
}

// checkpointEvent drives the checkpoint under way.
func (m *Machine) checkpointEvent(ev Event) {
	switch ev := ev.(type) {
	case Held:
		if ev.N != m.ckpt.n || m.ckpt.phase != ckptHolding {
			return
		}
		if ev.Err != "" {
			m.checkpointFailed("the data paths cannot hold: " + ev.Err)
			return
		}
		m.ckpt.phase = ckptTriggered
		m.ckpt.trigger()
	case Triggered:
		if ev.N == m.ckpt.n && m.ckpt.phase == ckptTriggered && ev.Err != "" {
			m.checkpointFailed("QEMU cannot be asked for a checkpoint: " + ev.Err)
		}
	case VMStopped:
		if m.ckpt.phase == ckptTriggered {
			m.ckpt.phase = ckptStopped
			m.clock.clear(timerRetrigger)
			m.crashCopied()
			m.out.emit(MarkStopped{N: m.ckpt.n, At: ev.At})
		} else {
			m.trackPause(ev)
		}
	case VMResumed:
		switch {
		case m.ckpt.phase == ckptStopped, m.ckpt.phase == ckptTriggered && m.vm.paused:
			// A VM that stood still before the checkpoint makes no STOP.
			m.vm.paused = false
			m.ckpt.phase = ckptCovering
			m.out.emit(Cover{N: m.ckpt.n, At: ev.At})
		default:
			m.trackPause(ev)
		}
	case CopyMoved:
		if ev.Session == m.session && m.ckpt.phase != 0 {
			m.clock.set(timerPhase, m.ckpt.limit)
		}
	case Covered:
		if ev.N != m.ckpt.n || m.ckpt.phase != ckptCovering {
			return
		}
		if ev.Err != "" {
			m.checkpointFailed("what the checkpoint covers cannot be released: " + ev.Err)
			return
		}
		rs := m.ckpt.reasons
		m.ckpt.checkpoint = checkpoint{}
		m.checkpointDone(rs)
	case expired:
		switch ev.t {
		case timerPhase:
			if m.ckpt.phase != 0 {
				m.checkpointFailed(fmt.Sprintf("checkpoint %d was not done in %s (%s)", m.ckpt.n, m.ckpt.limit, m.ckpt.phase))
			}
		case timerRetrigger:
			// A trigger that QEMU swallowed has no other sign. A second one
			// before STOP is harmless: it sets the same flag.
			if m.ckpt.phase == ckptTriggered {
				m.out.warn(fmt.Sprintf("checkpoint %d has not begun after %s: QEMU is asked again", m.ckpt.n, m.cfg.Retrigger))
				m.ckpt.trigger()
			}
		}
	}
}

// trackPause remembers that somebody stopped the VM, and lets a checkpoint
// put both guests together again afterwards.
func (m *Machine) trackPause(ev Event) {
	switch ev.(type) {
	case VMStopped:
		m.vm.paused = true
		m.stoppedAlone()
	case VMResumed:
		m.resumed()
	}
}

// checkpointDone goes on after the checkpoint.
func (m *Machine) checkpointDone(rs reasons) {
	if m.state == Syncing {
		m.syncing.recordSecondary()
		return
	}
	m.become(Protected, Speaker, "protected by host "+m.with)
	m.requests.answer(OpCheckpoint, "")
	m.ckpt.scheduleNext()
	m.planner.pauseAfterCheckpoint(rs)
	m.pauseNow()
	m.checkpointNow()
}

func (m *Machine) checkpointFailed(reason string) {
	if m.state == Syncing {
		m.syncing.abort(reason)
		return
	}
	if part := m.findSickPart(); part != "" {
		reason += "; host " + m.with + " holds the VM back: " + part
	}
	m.peerUnusable(reason)
}
