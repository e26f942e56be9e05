package pair

import (
	"fmt"
	"strings"
	"time"
)

// A sick host still runs, but its disk or processor is so slow that it holds the VM back. The
// driver detects that, and sends its verdict as the event HeldBack. This file chooses the response:
// give a sick secondary up, move the VM away from a sick primary, or postpone a copy.
//
// Terms and names from other files:
//   - m.partner is the host of the other copy.
//   - m.choice keeps what has been learned for the next choice of a secondary's host (chooser.go).
//     Its asked says that an operator wants the copy, and demote has other hosts tried first.
//   - QEMU is starved if its host gives it too little time.
//   - m.handover.on says that this host is shutting down (handover.go).
//   - m.planner carries out switchovers, failovers, moves and releases (planned.go). Its step is
//     planNone if none is under way.
//   - m.remedy gives a faulty secondary up ("drops" it), or offers the secondary a takeover
//     (remedy.go).

// sickMoveRest is the least time between two attempts to move the VM away because this host is
// sick. It keeps the VM from moving back and forth between hosts that are slow only as the primary.
const sickMoveRest = 30 * time.Minute

// starvedRest is how long a verdict on a host's own parts stays valid. The driver repeats the
// verdict sooner if it still holds.
const starvedRest = 20 * time.Second

// sickPart is what a secondary's host has found out about itself.
type sickPart struct {
	session, text string
	at            time.Duration // when the report arrived
}

// handleHeldBack acts on the driver's verdict that a part of a host holds the VM back.
func (m *Machine) handleHeldBack(ev HeldBack) {
	isProtected := m.state == Protected || m.state == Checkpointing
	switch {
	case ev.By != ThisHost:
		m.dropSickSecondary(ev)
	case m.role == Secondary && (isProtected || m.state == Syncing):
		// The primary decides by how long the VM waits. It uses this message only to name the slow
		// part.
		m.peers.send(m.partner, COLOBroken{Session: m.session, Reason: clip(ev.Reason), Hung: true, Cause: CauseSlowPart})
	case m.role == Primary && !isProtected:
		m.postponeCopy(ev.Reason)
	case m.role == Primary && ev.IsOvertaken:
		m.leaveSickHost(ev.Reason)
	}
}

// leaveSickHost moves the VM to its secondary's host, which was seen to answer sooner.
func (m *Machine) leaveSickHost(how string) {
	if m.maint.on || m.handover.on || m.clock.now < m.choice.staysUntil {
		return
	}
	if m.planner.beginSwitchover(Ask{Op: OpSwitchover}, m.partner) == "" {
		m.choice.staysUntil = m.clock.now + sickMoveRest
		m.planner.why = "host " + m.cfg.Self + " holds the VM back: " + how
	}
}

// postponeCopy ends and postpones the copy to a secondary while the local QEMU is starved. The copy
// runs in that process, and would take most of the time that is left for the VM. A copy for an
// operator or for the host's shutdown continues, because the VM needs it to move to another host.
func (m *Machine) postponeCopy(how string) {
	m.choice.starvedUntil = m.clock.now + starvedRest
	m.choice.starved = "host " + m.cfg.Self + " holds the VM back: " + how + "; a copy would slow it further. To copy it anyway, run colod protect VM"
	if m.syncing.mayAbort() && !m.choice.asked && !m.handover.on && m.planner.step == planNone {
		m.syncing.giveUp(m.choice.starved)
	}
}

// noteSickPart keeps the secondary's report for the reason of a later verdict.
func (m *Machine) noteSickPart(msg COLOBroken) {
	m.choice.sickPart = sickPart{msg.Session, msg.Reason, m.clock.now}
}

// findSickPart returns what the secondary's host has lately reported of itself, or "".
func (m *Machine) findSickPart() string {
	if report := m.choice.sickPart; report.session == m.session && m.clock.now-report.at < starvedRest {
		return report.text
	}
	return ""
}

// dropSickSecondary gives up a secondary, or the copy to it, because a part of its host holds the
// VM back. It does so in maintenance too, because the VM waits for that part.
func (m *Machine) dropSickSecondary(ev HeldBack) {
	isProtected := m.state == Protected || m.state == Checkpointing
	// Only a primary acts, and only if it has a secondary that is not being given up yet, or a copy
	// that can still be ended.
	if m.role != Primary || m.remedy.isDropping() || !isProtected && !m.syncing.mayAbort() {
		return
	}
	part, how := "QEMU on host "+m.partner, ev.Reason
	if report := m.findSickPart(); report != "" {
		part, how = "host "+m.partner, report+"; "+how
	} else if ev.By == OtherDisk {
		part = "the disk of host " + m.partner
	}
	reason := part + " does not respond: " + how
	if ev.IsSilent {
		m.choice.countSilentSecondary()
	} else {
		reason = fmt.Sprintf("%s holds the VM back: %s; it is tried again after %v", part, how, m.choice.restSlowSecondary())
	}
	if !isProtected {
		m.syncing.abort(reason)
		return
	}
	m.choice.demote(m.partner)
	m.remedy.dropSecondary(reason)
}

// brokenStream is a session that has failed, with the symptom that the primary has seen.
type brokenStream struct{ session, symptom string }

// nameLateCause replaces the symptom of a broken session, in this host's reasons, with the cause
// that the secondary's host reports. That report may arrive after the primary has seen the symptom.
func (m *Machine) nameLateCause(from string, msg PeerQEMUDied) {
	if m.session != "" || msg.Session == "" || msg.Session != m.choice.broken.session {
		return
	}
	for _, reason := range []*string{&m.reason, &m.claiming.reason, &m.promoting.why} {
		*reason = strings.Replace(*reason, m.choice.broken.symptom, "QEMU on host "+from+" ended: "+msg.Reason, 1)
	}
	m.choice.broken = brokenStream{}
	m.sendStatus()
}
