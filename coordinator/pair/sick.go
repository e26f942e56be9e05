package pair

import (
	"fmt"
	"strings"
	"time"

	"colod/internal/util/wiretext"
)

// A sick host lives, but one of its parts holds the guest back.

// sickMoveRest is the least time between two attempts to leave this host for its sickness. So the
// guest does not move to and fro between hosts whose weakness shows only on a primary.
const sickMoveRest = 30 * time.Minute

// isSickness tells the reason of a slow part from that of a silent one, also in another host's message.
func isSickness(reason string) bool { return strings.Contains(reason, wiretext.TooSlow) }

// leaveSickHost takes the copy here out of the guest's way. A primary that is still protected has a
// healthy secondary, because a sick one is given up sooner.
func (m *Machine) leaveSickHost(how string) {
	isProtected := m.state == Protected || m.state == Checkpointing
	switch {
	case m.role == Secondary && (isProtected || m.state == Syncing):
		m.peers.send(m.with, COLOBroken{Session: m.session, Reason: clip(how), Hung: true})
	case m.role == Speaker && !isProtected && !strings.HasPrefix(how, wiretext.DiskTooSlow):
		m.postponeCopy(how)
	case m.role != Speaker, !isProtected, m.maint.on, m.handover.on, m.clock.now < m.choice.staysUntil:
	case m.planner.beginSwitchover(Ask{Op: OpSwitchover}, m.with) == "":
		m.choice.staysUntil = m.clock.now + sickMoveRest
		m.planner.why = "host " + m.cfg.Self + " holds the VM back: " + how
	}
}

// starvedRest is how long no copy begins after QEMU has lacked processors or memory. The judge repeats
// its verdict sooner than that.
const starvedRest = 20 * time.Second

// postponeCopy leaves a starved QEMU to its guest. A copy runs in that process, and would take most of
// what it gets. One for an operator or for the host's shutdown goes on, because it is the guest's way to another host.
func (m *Machine) postponeCopy(how string) {
	m.choice.starvedUntil = m.clock.now + starvedRest
	m.choice.starved = "host " + m.cfg.Self + " holds the VM back: " + how + "; a copy would slow it further. To copy it anyway, run colod protect VM"
	if m.syncing.mayAbort() && !m.choice.asked && !m.handover.on && m.planner.step == planNone {
		m.syncing.giveUp(m.choice.starved)
	}
}

// dropSickSecondary frees the guest from a part of the other node. It does so in maintenance too, because
// the guest waits for that part.
func (m *Machine) dropSickSecondary(part, how string) {
	isProtected := m.state == Protected || m.state == Checkpointing
	if m.role != Speaker || !isProtected && !m.syncing.mayAbort() {
		return
	}
	reason := part + " does not respond: " + how
	if isSickness(how) {
		reason = fmt.Sprintf("%s holds the VM back: %s; it is tried again after %v", part, how, m.choice.restSlowSecondary())
	} else {
		m.choice.countSilentSecondary()
	}
	if !isProtected {
		m.syncing.abort(reason)
		return
	}
	m.choice.demote(m.with)
	m.toClaiming(claim{how: Released}, reason)
}

// brokenStream is a session that has failed, with the symptom that the primary has seen.
type brokenStream struct{ session, symptom string }

// nameLateCause puts the cause from the secondary in the place of that symptom, which may have come first.
func (m *Machine) nameLateCause(from string, msg PeerVMDied) {
	if m.session != "" || msg.Session == "" || msg.Session != m.choice.broken.session {
		return
	}
	for _, reason := range []*string{&m.reason, &m.claiming.reason, &m.promoting.why} {
		*reason = strings.Replace(*reason, m.choice.broken.symptom, "QEMU on host "+from+" ended: "+msg.Reason, 1)
	}
	m.choice.broken = brokenStream{}
	m.sendStatus()
}
