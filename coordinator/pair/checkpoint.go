package pair

import (
	"fmt"
	"slices"
	"strings"
)

// This file leads the primary through one checkpoint. Both data paths hold their output (Hold),
// QEMU is asked for the checkpoint (Trigger), QEMU pauses and resumes, and the output that the
// checkpoint covers is released (Cover). checkpointer.go has the data of a checkpoint, and
// cadence.go times the periodic ones.
//
// Terms and names from other files:
//   - m.ckpt.n numbers the checkpoint, and m.ckpt.phase is its step, or 0 if none is under way.
//     m.ckpt.pending has the reasons for the next one.
//   - A divergence is a difference between the outputs of the two copies. A checkpoint covers the
//     output that the VM sent before it.
//   - In Syncing the VM is being copied to a new secondary, which ends with a first checkpoint
//     (syncing.go).
//   - findSickPart returns what the secondary's host has reported as slow (sick.go).

// reasons are the different causes of one checkpoint, in their order.
type reasons struct{ list []string }

// maxReasons limits how many reasons one checkpoint remembers. There are only a few kinds.
const maxReasons = 16

func reasonsOf(r string) reasons { return reasons{[]string{r}} }

func (r *reasons) add(s string) {
	if slices.Contains(r.list, s) {
		return
	}
	if len(r.list) < maxReasons {
		r.list = append(r.list, s)
	}
}

func (r reasons) empty() bool { return len(r.list) == 0 }

func (r reasons) String() string { return strings.Join(r.list, ", ") }

// Reasons of the checkpoints that the pair machine itself asks for. The data path names the reasons
// of divergences.
const (
	reasonTimer  = "timer"
	reasonManual = "manual"
)

// Planned reports whether the reason of a checkpoint is the timer or an operator's request, as
// opposed to a divergence.
func Planned(reason string) bool { return reason == reasonTimer || reason == reasonManual }

// requestCheckpoint asks for a checkpoint: now, or after the one under way.
func (m *Machine) requestCheckpoint(reason string) {
	m.ckpt.pending.add(reason)
	m.checkpointNow()
}

// checkpointNow begins a checkpoint if one is wanted and nothing prevents it.
func (m *Machine) checkpointNow() {
	// A checkpoint would resume a VM that somebody has paused. And the STOP and RESUME of a VM that
	// is being resumed would be taken for those of the checkpoint.
	isPausedOrResuming := m.qemu.paused || m.qemu.pausing != 0 || m.qemu.resuming != 0 || m.planner.step == planPause
	// Only a protected primary with an intact session (unusable is "") begins a checkpoint. While a
	// crash is being judged, a checkpoint would copy the crash to the secondary.
	if m.state != Protected || m.role != Primary || m.unusable != "" || m.ckpt.pending.empty() ||
		isPausedOrResuming || m.crash.judging {
		return
	}
	rs := m.ckpt.pending
	m.ckpt.pending = reasons{}
	m.become(Checkpointing, Primary, "checkpoint: "+rs.String())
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
			m.noteCrashCopied()
			m.out.emit(MarkStopped{N: m.ckpt.n, At: ev.At})
		} else {
			m.trackPause(ev)
		}
	case VMResumed:
		switch {
		case m.ckpt.phase == ckptStopped, m.ckpt.phase == ckptTriggered && m.qemu.paused:
			// QEMU sends no STOP if the VM was paused before the checkpoint.
			m.qemu.paused = false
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
			// A missing STOP is the only sign that QEMU has lost a trigger. A second trigger before
			// the STOP is harmless, because it sets the same flag.
			if m.ckpt.phase == ckptTriggered {
				m.out.warn(fmt.Sprintf("checkpoint %d has not begun after %s: QEMU is asked again", m.ckpt.n, m.cfg.Retrigger))
				m.ckpt.trigger()
			}
		}
	}
}

// trackPause handles a STOP or RESUME that belongs to no checkpoint. It remembers that somebody
// paused the VM, and lets a checkpoint make both copies equal again afterwards.
func (m *Machine) trackPause(ev Event) {
	switch ev.(type) {
	case VMStopped:
		m.qemu.paused = true
		m.handleUnexplainedStop()
	case VMResumed:
		m.resumed()
	}
}

// checkpointDone continues after a successful checkpoint. After the first checkpoint of a new
// secondary, that secondary is written into the ownership record.
func (m *Machine) checkpointDone(rs reasons) {
	if m.state == Syncing {
		m.syncing.recordSecondary()
		return
	}
	m.become(Protected, Primary, "protected by host "+m.partner)
	m.requests.answer(OpCheckpoint, "")
	m.ckpt.scheduleNext()
	m.planner.pauseAfterCheckpoint(rs)
	m.pauseNow()
	m.checkpointNow()
}

// checkpointFailed aborts the synchronisation, or begins to give up the secondary of a protected
// VM.
func (m *Machine) checkpointFailed(reason string) {
	if m.state == Syncing {
		m.syncing.abort(reason)
		return
	}
	if part := m.findSickPart(); part != "" {
		reason += "; host " + m.partner + " holds the VM back: " + part
	}
	m.suspectSecondary(reason)
}
