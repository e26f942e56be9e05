package pair

import "time"

// Nodes that ask two arbiters have no common rule: each could win a record of its own. So nodes tell each other which arbiter
// they use, and those that use different ones do not work together. A guest that runs goes on; nothing is begun beside it.

// isStranger reports whether the node is known to use another arbiter than this one.
func (ps *peerSet) isStranger(name string) bool {
	s := ps.lastStatus(name)
	return s != nil && s.Arbiter != "" && ps.owner.Arbiter != "" && s.Arbiter != ps.owner.Arbiter
}

// Strangers are the connected nodes that ask another arbiter.
func (m *Machine) Strangers() []string { return m.peers.listStrangers() }

// listStrangers returns the connected nodes that use another arbiter.
func (ps *peerSet) listStrangers() []string {
	var names []string
	for _, name := range ps.order {
		if ps.isStranger(name) {
			names = append(names, name)
		}
	}
	return names
}

// explainStranger tells an operator that the node uses another arbiter, and what to do.
func (ps *peerSet) explainStranger(name string) string {
	return "host " + name + " uses a different witness than host " + ps.cfg.Self + ": write the same arbiter section into colod.yaml on all hosts"
}

// explainRival returns why a rival prevents a start of the guest here, or "". A rival that is lost
// still counts, because it may still run the guest.
func (ps *peerSet) explainRival() string {
	for _, name := range ps.order {
		if p := ps.by[name]; p.rival || ps.isRival(name) {
			return ps.explainStranger(name)
		}
	}
	return ""
}

// isRival reports whether the node uses another arbiter, and runs the guest, may start it, or has
// the only record of it.
func (ps *peerSet) isRival(name string) bool {
	if !ps.isStranger(name) {
		return false
	}
	s := ps.lastStatus(name)
	switch s.State {
	case Standby, Stopped, Fenced:
		return s.HasVM || s.Generation != 0 && !ps.owner.Record.Exists() // the pair is not new
	}
	return s.HasVM || s.Generation != 0 || !ps.owner.Record.Exists() // without a record it holds back for this node, which has one
}

// giveWay ends a guest that was started here a moment ago, before another node could be reached where it runs for longer. Of two
// that were started at the same time the one on the node with the later name ends; in between both do, rather than none.
func (m *Machine) giveWay() {
	if m.vm.coldStartAt == 0 || m.clock.now-m.vm.coldStartAt > m.cfg.TakeoverWait || m.vm.id == 0 || m.state != Promoting && m.state != Solo {
		return
	}
	for _, name := range m.peers.order {
		p := m.peers.by[name]
		if !m.peers.isStranger(name) || p.status.AgeMS == 0 {
			continue
		}
		older := time.Duration(p.status.AgeMS)*time.Millisecond + m.clock.now - p.at - m.vm.age(m.role)
		if older > time.Second || m.cfg.Self > name && older > -1200*time.Millisecond {
			m.toFenced("the VM was started here and runs on host " + name + " already; " + m.peers.explainStranger(name))
			return
		}
	}
}
