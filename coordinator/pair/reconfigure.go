package pair

import (
	"cmp"
	"slices"
)

// Reconfigured carries changed settings. The pair machine takes AutoProtect, Fencing,
// FencingRequired, CheckpointTimeout, Retrigger and SyncTimeout from it. If Self is given, the
// machine takes Peers and First too. Running timers keep their deadlines.
type Reconfigured Config

func (Reconfigured) isEvent() {}

func (ev Reconfigured) applyTo(c *Config) {
	c.AutoProtect, c.Fencing, c.FencingRequired = ev.AutoProtect, ev.Fencing, ev.FencingRequired
	c.CheckpointTimeout, c.Retrigger, c.SyncTimeout = ev.CheckpointTimeout, ev.Retrigger, ev.SyncTimeout
	c.defaults()
}

// relistPeers takes the VM's new list of hosts. A host that has left the list stays known while it
// is connected, or runs a copy of the VM according to the session or the ownership record.
func (m *Machine) relistPeers(ev Reconfigured) {
	if ev.Self == "" {
		return
	}
	m.cfg.Peers, m.cfg.First = ev.Peers, ev.First
	ps, order := &m.peers, slices.Clone(ev.Peers)
	for _, name := range ev.Peers {
		ps.ensure(name)
	}
	for _, name := range ps.order {
		r := m.owner.Record
		hasPart := name == m.partner || !r.Ended && (name == r.Primary || name == r.Secondary)
		switch p := ps.by[name]; {
		case slices.Contains(ev.Peers, name):
		case p.up || p.rival || hasPart: // a rival may run the VM under another witness
			order = append(order, name)
		default:
			delete(ps.by, name)
		}
	}
	hasDropped := len(order) < len(ps.order)
	ps.order = order
	// The reason why there is no secondary may name a dropped host, and the next attempt may be far
	// off.
	if hasDropped && m.state == Unprotected && m.autoProtects() && m.planner.step == planNone && len(ps.listReady()) == 0 {
		m.reason = NotProtected + cmp.Or(m.explainCannotProtect(), ps.explainNoneReady())
		m.sendStatus()
	}
}
