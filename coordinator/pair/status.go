package pair

import "strings"

// This file builds the Status that this host sends to the other hosts, and sends it when it
// changes. The reason is the sentence that explains the present state to people. message.go
// explains the fields of Status. cfg.Identity keeps the history of the disks here (package
// identity), and m.disks judges whether the VM may boot from them (package coldstart).

// clip shortens a reason to the length that a message may carry. The result is valid UTF-8, because
// JSON replaces each invalid byte with three bytes, and the other host would refuse the message.
func clip(s string) string {
	if s = strings.ToValidUTF8(s, "\uFFFD"); len(s) > maxReason {
		return strings.ToValidUTF8(s[:maxReason], "")
	}
	return s
}

// buildStatus returns the status that is sent to the other hosts.
func (m *Machine) buildStatus() Status {
	return Status{
		Boot: m.boot, State: m.state, Role: m.role, Generation: m.owner.Record.Generation,
		Session: m.session, Reason: clip(m.Reason()), Cause: m.Cause(), Witness: m.owner.Witness,
		Former: m.owner.FormerRecord().Generation, FormerWitness: m.owner.FormerWitness(),
		HasQEMU: m.qemu.id != 0 || m.qemu.finding != 0, Ready: m.isReady(), Paused: m.qemu.keepPaused,
		AgeMS: min(m.qemu.age(m.role), longAge).Milliseconds(), HostEnds: m.handover.on,
		Waived: m.findWaiver(), Waives: true, ManyCards: true, KnowsOrderly: true,
		NetworkKnown: m.net.known, NetworkLost: m.net.lost, NetworkWhy: m.net.why,
		MaintenanceRev: m.maint.rev, Maintenance: m.maint.on, MaintenanceWhy: m.maint.why,
		Images: clip(m.peers.toldLost), Identity: m.peers.toldIdentity, Damage: m.describeSecondaryDamage(),
		CopyCrashed: string(m.findSecondaryCrash()), Reboots: len(m.crash.reboots),
		Wish: m.wish.report(), Restarts: m.wish.claims,
	}
}

// sendStatus sends the status to all connected hosts.
func (m *Machine) sendStatus() {
	m.peers.toldLost, m.peers.toldIdentity = m.explainLostImages(), m.cfg.Identity.Report()
	m.peers.toldGeneration = m.owner.Record.Generation
	for _, name := range m.peers.order {
		m.peers.send(name, m.buildStatus())
	}
}

// isReady reports whether this host would accept a request for a secondary. It has no QEMU and its
// output is blocked. It is not stopping, shutting down or drained, and no other machine has
// replaced it.
func (m *Machine) isReady() bool {
	return m.state == Ready && m.qemu.id == 0 && m.path.muted && !m.quit && !m.handover.on && !m.drain.on && !m.cfg.Identity.IsReplaced()
}

// setReason changes the reason of the present state, and sends it to the other hosts.
func (m *Machine) setReason(reason string) {
	if m.reason != reason {
		m.replaceReason(reason)
		m.sendStatus()
	}
}

// reportWait sets the reason for which this host waits. If the reason is new and needs an
// operator's decision, it is also emitted as a Note.
func (m *Machine) reportWait(why string, needsOperator bool) {
	if m.reason != why && needsOperator {
		m.out.emit(Note{Text: why})
	}
	m.setReason(why)
}

// explainLostImages returns why the VM would not start from the disks here, or "".
func (m *Machine) explainLostImages() string {
	if m.qemu.id != 0 {
		return m.disks.Files.Lost
	}
	return m.disks.Judge().Lost
}

// announceIdentity runs after every event. It sends the status again if its report on the local
// disks has changed. It also forgets the disks' history once the VM is deleted.
func (m *Machine) announceIdentity() {
	// forgot says that the deleted VM's files were removed. The fields named told... hold what the
	// last status has reported.
	if m.stopped.forgot && m.owner.IsDeleted() {
		m.cfg.Identity.Forget()
	}
	// A start is passed on only to a host that has judged its disks by the newest record.
	isRejudged := m.state == Stopped && m.owner.Record.Generation != m.peers.toldGeneration
	if isRejudged || m.cfg.Identity.Report() != m.peers.toldIdentity || m.explainLostImages() != m.peers.toldLost {
		m.sendStatus()
	}
}
