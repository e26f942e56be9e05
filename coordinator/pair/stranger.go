package pair

import "time"

// Hosts that use different witnesses could each win an ownership record of their own, and both
// become the primary. So hosts report to each other which witness they use. A host with another
// witness is a stranger, and this host does not work with it. A VM that already runs continues, but
// is not started a second time. A host's status has the identity of its witness, and the generation
// of its ownership record, which is 0 without a record (message.go).

// isStranger reports whether the named host is known to use another witness than this host.
func (ps *peerSet) isStranger(name string) bool {
	s := ps.lastStatus(name)
	return s != nil && s.Witness != "" && ps.owner.Witness != "" && s.Witness != ps.owner.Witness
}

// Strangers returns the connected hosts that use another witness.
func (m *Machine) Strangers() []string { return m.peers.listStrangers() }

// listStrangers returns the connected hosts that use another witness.
func (ps *peerSet) listStrangers() []string {
	var names []string
	for _, name := range ps.order {
		if ps.isStranger(name) {
			names = append(names, name)
		}
	}
	return names
}

// explainStranger tells an operator that the host uses another witness, and what to do.
func (ps *peerSet) explainStranger(name string) string {
	return "host " + name + " uses a different witness than host " + ps.cfg.Self + ": write the same arbiter section into colod.yaml on all hosts"
}

// explainRival returns why a rival prevents a start of the VM here, or "". A rival that is lost
// still counts, because it may still run the VM.
func (ps *peerSet) explainRival() string {
	for _, name := range ps.order {
		if p := ps.by[name]; p.rival || ps.isRival(name) {
			return ps.explainStranger(name)
		}
	}
	return ""
}

// isRival reports whether the named host is a stranger that runs the VM, may start it, or has the
// only ownership record of it.
func (ps *peerSet) isRival(name string) bool {
	if !ps.isStranger(name) {
		return false
	}
	s := ps.lastStatus(name)
	switch s.State {
	case Ready, Stopped, Fenced:
		// The second term: the VM is not new, and only the stranger has a record of it.
		return s.HasQEMU || s.Generation != 0 && !ps.owner.Record.Exists()
	}
	// A stranger without a record defers to this host, if this host has one.
	return s.HasQEMU || s.Generation != 0 || !ps.owner.Record.Exists()
}

// yieldToStranger ends a QEMU that was started here a moment ago, before this host could reach a
// stranger on which the VM has run for longer. If both hosts started the VM at about the same time,
// the host with the later name ends its QEMU. The two limits overlap, so that in a borderline case
// both hosts end their QEMU, rather than neither.
func (m *Machine) yieldToStranger() {
	wasJustStarted := m.qemu.coldStartAt != 0 && m.clock.now-m.qemu.coldStartAt <= m.cfg.TakeoverWait
	if !wasJustStarted || m.qemu.id == 0 || m.state != Promoting && m.state != Unprotected {
		return
	}
	for _, name := range m.peers.order {
		p := m.peers.by[name]
		if !m.peers.isStranger(name) || p.status.AgeMS == 0 {
			continue
		}
		// How much longer the VM has run on the stranger than here. The stranger's figure is as old
		// as its status.
		older := time.Duration(p.status.AgeMS)*time.Millisecond + m.clock.now - p.at - m.qemu.age(m.role)
		if older > time.Second || m.cfg.Self > name && older > -1200*time.Millisecond {
			m.toFenced("the VM was started here and runs on host " + name + " already; " + m.peers.explainStranger(name))
			return
		}
	}
}
