package pair

import (
	"fmt"
	"slices"
	"time"
)

// The guest's operating system crashes, or hangs and no longer feeds its watchdog device. QEMU reports that, and the VM goes on, so
// that checkpoints remain possible. Both copies do the same most of the time: then the guest is reset, and the next checkpoint puts
// them together. If only the primary's copy has crashed, the other one takes over. If only the secondary's has, a checkpoint makes it
// a copy again.

// CrashKind is how a guest has crashed.
type CrashKind string

// The kinds.
const (
	CrashPanic CrashKind = "panic" // its operating system says so
	CrashDump  CrashKind = "dump"  // ... and saves a dump of its memory, then restarts itself
	CrashHang  CrashKind = "hang"  // it no longer feeds its watchdog device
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
	return "the VM has crashed" // as a later release says
}

// Limits of what is done about a crash.
const (
	crashWait   = 2 * time.Second // in which the other copy crashes as well, if it does
	dumpWait    = time.Hour       // for a dump: then the guest is reset all the same
	crashMemory = time.Hour
	maxReboots  = 3 // within crashMemory; after that something is wrong that no reboot cures
)

const reasonCrash = "the secondary has crashed"

// crash is what is known of the guest here.
type crash struct {
	kind     CrashKind // since it was last reset; "" = it is well
	at       time.Duration
	judging  bool // who goes on is not decided: a checkpoint would make the other copy one that has crashed
	copied   bool // (speaker) a checkpoint has
	stays    bool // it has crashed too often
	mustStay bool // the secondary has not crashed, but its host cannot take over

	reboots []time.Duration // resets because of crashes
}

// crashed: QEMU reports a crash of the guest here.
func (m *Machine) crashed(ev GuestCrashed) {
	c := &m.crash
	dumpFailed := c.kind == CrashDump && ev.Kind == CrashPanic // and nobody feeds the watchdog device meanwhile
	if !m.cfg.RebootCrashed || c.kind != "" && !dumpFailed {
		return
	}
	c.kind, c.at = ev.Kind, m.clock.now
	m.out.emit(KeepCrash{Kind: ev.Kind})
	if m.role == Speaker {
		c.judging = true
		m.out.emit(Note{Text: ev.Kind.String()})
		m.judgeSoon()
	}
	m.sendStatus()
}

// judgeSoon gives the other copy time to crash as well.
func (m *Machine) judgeSoon() {
	wait := time.Duration(0)
	if m.state == Protected || m.state == Checkpointing {
		wait = crashWait
	}
	m.clock.set(timerCrash, wait)
}

// judgeCrash decides what is done about a crash.
func (m *Machine) judgeCrash() {
	c := &m.crash
	protected := m.state == Protected
	switch {
	case m.role != Speaker || !m.vm.isActive() || m.clock.isSet(timerGrace):
		return
	case c.kind == "":
		if m.copyCrashed() && (protected || m.state == Checkpointing) {
			m.request(reasonCrash)
		}
		return
	case m.state == Syncing && m.syncing.step < syncRecording:
		m.syncing.abort(c.kind.String()) // a reset would have to wait for the end of the copy
		return
	case !protected && m.state != Solo, m.vm.resetting != 0:
		m.clock.set(timerCrash, haltWait) // a checkpoint, or a change of roles, is over soon
		return
	case m.maint.on:
		m.clock.set(timerCrash, haltAgain)
	case protected && !c.copied && !m.copyCrashed() && m.clock.now < c.at+crashWait:
		m.clock.set(timerCrash, c.at+crashWait-m.clock.now)
		return
	case protected && !c.copied && !m.copyCrashed() && !c.mustStay && m.canOfferTakeover() && m.unusable == "":
		why := c.kind.String() + " on host " + m.cfg.Self + ", and not on host " + m.with
		m.remedy.offerTakeover(takeoverOffer{crashedOS, why, why})
		m.clock.set(timerCrash, haltAgain) // another remedy may replace the offer
		return
	case c.kind == CrashDump && m.clock.now < c.at+dumpWait:
		m.clock.set(timerCrash, c.at+dumpWait-m.clock.now)
	case m.rebootCrashed():
		return
	}
	c.judging = false
	m.checkpointNow()
}

// rebootCrashed resets the guest, unless it has crashed too often. Until then no checkpoint begins.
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
	m.vm.resetting = m.out.newOp()
	m.out.emit(ResetVM{Op: m.vm.resetting})
	return true
}

// notRebooted: the reset has failed.
func (m *Machine) notRebooted(why string) {
	if c := &m.crash; c.kind != "" && len(c.reboots) > 0 {
		m.out.warn("the crashed VM cannot be reset: " + why)
		c.reboots = c.reboots[:len(c.reboots)-1]
		m.clock.set(timerCrash, haltAgain)
	}
}

// notCrashed: the guest here has been started or reset, or has become a copy of a guest that crashed as kind says, "" if it has not.
func (m *Machine) notCrashed(kind CrashKind) {
	was := m.crash.kind
	m.crash = crash{kind: kind, at: m.clock.now, reboots: m.crash.reboots}
	m.clock.clear(timerCrash)
	if was != kind {
		m.sendStatus()
	}
}

// crashCopied: a checkpoint copies the guest as it is.
func (m *Machine) crashCopied() {
	if c := &m.crash; c.kind != "" && !c.copied {
		c.copied = true
		m.sendStatus()
	}
}

// crashThere is how the secondary's guest has crashed, as this node knows it.
func (m *Machine) crashThere() CrashKind {
	if m.role == Secondary || m.role == Speaker && m.crash.copied {
		return m.crash.kind
	}
	return ""
}

// copyCrashed reports whether the other node says that the secondary's guest has crashed.
func (m *Machine) copyCrashed() bool { return m.peers.reportedCrash(m.with) != "" }

// heardOfCrash: the other node says how the secondary's guest has crashed, and the primary's how often the guest was rebooted.
func (m *Machine) heardOfCrash(from string, kind CrashKind, reboots int) {
	if m.role == Secondary && from == m.with {
		m.crash.reboots = slices.Repeat([]time.Duration{m.clock.now}, reboots)
	}
	switch {
	case kind == "" || from != m.with || m.crash.kind != "":
	case m.role == Speaker && !m.clock.isSet(timerCrash):
		m.judgeSoon()
	case m.role == Secondary:
		m.crash.kind, m.crash.at = kind, m.clock.now
	}
}

// why is what a person is told of a crashed guest.
func (c *crash) why() string {
	if c.stays {
		return fmt.Sprintf("%s, and was rebooted %d times within an hour before; colod reset restarts it", c.kind, len(c.reboots))
	}
	return c.kind.String()
}
