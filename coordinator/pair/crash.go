package pair

import (
	"fmt"
	"slices"
	"time"
)

// This file handles a guest operating system that crashes, or hangs and no longer resets its
// watchdog device. QEMU reports that and keeps running, so that checkpoints remain possible.
//
// Most of the time both copies crash. Then the VM is reset, and the next checkpoint makes the
// copies equal again. If only the primary has crashed, the secondary takes over. If only the
// secondary has crashed, a checkpoint overwrites it with the primary's state.
//
// Terms and names from other files:
//   - m.partner is the host of the other copy.
//   - The watchdog device is a timer in the VM that expires unless the operating system resets it.
//   - timerCrash calls judgeCrash. haltWait is a short wait, and haltAgain the wait before
//     something is checked again.
//   - timerGrace is set while the VM is being shut down (shutdown.go).
//   - m.remedy gives a faulty secondary up ("drops" it), or offers the secondary a takeover
//     (remedy.go).
//   - m.syncing.step is how far the copy to a new secondary is (syncing.go). In syncArming its
//     first checkpoint is taken, and in syncRecording it is written into the ownership record.

// CrashKind is how a guest operating system has crashed.
type CrashKind string

// The kinds.
const (
	CrashPanic CrashKind = "panic" // the guest reports a panic
	// the guest panics, saves a dump of its memory, and restarts itself
	CrashDump CrashKind = "dump"
	CrashHang CrashKind = "hang" // the guest no longer resets its watchdog device
)

var crashWords = map[CrashKind]string{
	CrashPanic: "the VM's operating system has crashed",
	CrashDump:  "the VM's operating system has crashed and is saving a dump",
	CrashHang:  "the VM hangs: it no longer resets its watchdog device",
}

func (k CrashKind) String() string {
	if w := crashWords[k]; w != "" {
		return w
	}
	return "the VM has crashed" // another host has reported an unknown kind
}

// Limits of what is done about a crash.
const (
	crashWait   = 2 * time.Second // how long to wait for the other copy to crash too
	dumpWait    = time.Hour       // how long a dump may take; then the VM is reset anyway
	crashMemory = time.Hour       // how long a reboot after a crash is counted
	maxReboots  = 3               // within crashMemory; more crashes mean a fault that no reboot fixes
)

const reasonCrash = "the secondary has crashed"

// crash is what is known about a crash of the copy on this host.
type crash struct {
	kind CrashKind     // the crash since the last reset; "" = none
	at   time.Duration // when the crash became known
	// it is not decided yet which copy continues, and a checkpoint would copy the crash to the
	// secondary
	judging  bool
	copied   bool // (primary) a checkpoint has copied the crash to the secondary
	stays    bool // the VM has crashed too often, and is not reset again
	mustStay bool // the secondary has not crashed, but its host cannot take over

	reboots []time.Duration // resets because of crashes
}

// handleCrash handles QEMU's report that the copy on this host has crashed.
func (m *Machine) handleCrash(ev GuestCrashed) {
	c := &m.crash
	// during a dump only a panic counts, because nothing resets the watchdog device meanwhile
	dumpFailed := c.kind == CrashDump && ev.Kind == CrashPanic
	if !m.cfg.RebootCrashed || c.kind != "" && !dumpFailed {
		return
	}
	c.kind, c.at = ev.Kind, m.clock.now
	m.out.emit(KeepCrash{Kind: ev.Kind})
	if m.role == Primary {
		c.judging = true
		m.out.emit(Note{Text: ev.Kind.String()})
		m.judgeSoon()
	}
	m.sendStatus()
}

// judgeSoon schedules judgeCrash. If the VM is protected, the other copy gets time to crash as
// well.
func (m *Machine) judgeSoon() {
	wait := time.Duration(0)
	if m.state == Protected || m.state == Checkpointing {
		wait = crashWait
	}
	m.clock.set(timerCrash, wait)
}

// judgeCrash decides on the primary what is done about a crash of either copy: a checkpoint, a
// takeover, a reset, or a further wait.
func (m *Machine) judgeCrash() {
	c := &m.crash
	protected := m.state == Protected
	secondarySeemsHealthy := protected && !c.copied && !m.hasSecondaryCrashed()
	switch {
	case m.role != Primary || !m.qemu.isActive() || m.clock.isSet(timerGrace):
		return
	case c.kind == "":
		// This copy is healthy, so a checkpoint repairs a crashed secondary.
		if m.hasSecondaryCrashed() && (protected || m.state == Checkpointing) {
			m.requestCheckpoint(reasonCrash)
		}
		return
	case m.state == Syncing && m.syncing.step < syncRecording:
		m.syncing.abort(c.kind.String()) // a reset would have to wait for the end of the copy
		return
	case !protected && m.state != Unprotected, m.qemu.resetting != 0:
		m.clock.set(timerCrash, haltWait) // a checkpoint, or a change of roles, is over soon
		return
	case m.maint.on:
		// Maintenance forbids a reset and a takeover, so look again later.
		m.clock.set(timerCrash, haltAgain)
	case secondarySeemsHealthy && m.clock.now < c.at+crashWait:
		// The secondary may still crash too.
		m.clock.set(timerCrash, c.at+crashWait-m.clock.now)
		return
	case secondarySeemsHealthy && !c.mustStay && m.canOfferTakeover() && m.unusable == "":
		// Only this copy has crashed, the session is intact, and the secondary's host may be able
		// to take over.
		why := c.kind.String() + " on host " + m.cfg.Self + ", and not on host " + m.partner
		m.remedy.offerTakeover(takeoverOffer{crashedOS, why, why})
		m.clock.set(timerCrash, haltAgain) // another remedy may replace the offer
		return
	case c.kind == CrashDump && m.clock.now < c.at+dumpWait:
		// A reset would interrupt the dump.
		m.clock.set(timerCrash, c.at+dumpWait-m.clock.now)
	case m.rebootCrashed():
		return
	}
	c.judging = false
	m.checkpointNow()
}

// rebootCrashed resets the VM unless it has crashed too often, and reports whether it does. No
// checkpoint begins until the reset is done.
func (m *Machine) rebootCrashed() bool {
	c := &m.crash
	c.reboots = slices.DeleteFunc(c.reboots, func(at time.Duration) bool { return m.clock.now-at > crashMemory })
	if len(c.reboots) >= maxReboots {
		c.stays = true
		m.out.emit(Note{Text: m.Halted()})
		m.sendStatus()
		return false
	}
	c.reboots = append(c.reboots, m.clock.now)
	m.out.emit(Note{Text: "colod reboots the VM: " + c.kind.String()})
	m.qemu.resetting = m.out.newOp()
	m.out.emit(ResetVM{Op: m.qemu.resetting})
	return true
}

// handleFailedReboot handles a failed reset of a crashed VM. The attempt is not counted, and is
// repeated later.
func (m *Machine) handleFailedReboot(why string) {
	if c := &m.crash; c.kind != "" && len(c.reboots) > 0 {
		m.out.warn("the crashed VM cannot be reset: " + why)
		c.reboots = c.reboots[:len(c.reboots)-1]
		m.clock.set(timerCrash, haltAgain)
	}
}

// resetCrash forgets the crash of the copy on this host, which has been started, reset or
// overwritten with the primary's state. In the last case, kind is the crash that came with that
// state. It is "" if there is none.
func (m *Machine) resetCrash(kind CrashKind) {
	was := m.crash.kind
	m.crash = crash{kind: kind, at: m.clock.now, reboots: m.crash.reboots}
	m.clock.clear(timerCrash)
	if was != kind {
		m.sendStatus()
	}
}

// noteCrashCopied notes that a checkpoint copies the primary's crash, if there is one, to the
// secondary.
func (m *Machine) noteCrashCopied() {
	if c := &m.crash; c.kind != "" && !c.copied {
		c.copied = true
		m.sendStatus()
	}
}

// findSecondaryCrash returns how the secondary has crashed, as far as this host knows from its own
// copy.
func (m *Machine) findSecondaryCrash() CrashKind {
	if m.role == Secondary || m.role == Primary && m.crash.copied {
		return m.crash.kind
	}
	return ""
}

// hasSecondaryCrashed reports whether the other host's status says that the secondary has crashed.
func (m *Machine) hasSecondaryCrashed() bool { return m.peers.reportedCrash(m.partner) != "" }

// noteReportedCrash handles the part of another host's status that is about crashes. kind is how
// the secondary has crashed. reboots is how often the VM was rebooted lately, which a secondary
// takes over from its primary.
func (m *Machine) noteReportedCrash(from string, kind CrashKind, reboots int) {
	if m.role == Secondary && from == m.partner {
		m.crash.reboots = slices.Repeat([]time.Duration{m.clock.now}, reboots)
	}
	switch {
	case kind == "" || from != m.partner || m.crash.kind != "":
		// The session's other host reports no crash, or this host knows of one already.
	case m.role == Primary && !m.clock.isSet(timerCrash):
		m.judgeSoon()
	case m.role == Secondary:
		m.crash.kind, m.crash.at = kind, m.clock.now
	}
}

// why describes the crash for an operator.
func (c *crash) why() string {
	if c.stays {
		return fmt.Sprintf("%s, and was rebooted %d times within an hour before; colod reset restarts it", c.kind, len(c.reboots))
	}
	return c.kind.String()
}
