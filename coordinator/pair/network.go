package pair

import "time"

// network is whether clients reach the guest on this node. A loss counts after a moment, and the way back after a longer time: a
// link that flaps does not move the guest to and fro.
type network struct {
	known bool
	lost  int    // network cards that no client reaches here, as told to the other nodes
	why   string // "" if all are reached

	now    int // as the driver said last
	nowWhy string

	refused int // times in a row that the guest could not be given to the node that clients reach
}

// networkSaid takes in what the driver has found out.
func (m *Machine) networkSaid(ev Network) {
	n := &m.net
	was := n.now
	n.now, n.nowWhy = ev.Lost, clip(ev.Why)
	switch {
	case !n.known:
		n.known = true
		m.networkSettled()
	case n.now == n.lost:
		n.why = n.nowWhy
		m.clock.clear(timerNetwork)
	case n.now == was && m.clock.isSet(timerNetwork): // it goes on to count
	case n.now > n.lost:
		m.clock.set(timerNetwork, m.cfg.NetworkLoss)
	default:
		m.clock.set(timerNetwork, m.cfg.NetworkBack)
	}
	if n.now < n.lost && m.planner.why != "" && (m.planner.step == planCheck || m.planner.step == planCover) {
		m.planner.abort("the VM stays where it is: clients can reach it again")
	}
}

// networkSettled: what the driver said last has lasted.
func (m *Machine) networkSettled() {
	n := &m.net
	was := n.lost
	n.lost, n.why, n.refused = n.now, n.nowWhy, 0
	m.clock.clear(timerNetTry)
	switch {
	case n.lost > 0:
		m.out.emit(Note{Text: "clients cannot reach the VM on this host: " + n.why})
	case was > 0:
		m.out.emit(Note{Text: "clients can reach the VM on this host again"})
	}
	m.sendStatus()
}

// Unreachable says why clients cannot reach the guest on this node, or "".
func (m *Machine) Unreachable() string { return m.net.why }

// networkNext is done after every event: a guest that clients do not reach here goes to its secondary's node if they reach it there.
func (m *Machine) networkNext() {
	s := m.peers.lastStatus(m.with)
	switch {
	case m.net.lost == 0 || m.net.now < m.net.lost, m.role != Speaker, m.state != Protected && m.state != Checkpointing:
	case s == nil || !s.NetworkKnown || s.NetworkLost >= m.net.lost || s.HostEnds: // an older release says nothing of it
	case m.handover.on, m.maint.on, m.clock.isSet(timerNetTry), m.planner.explainObstacle() != "":
	default:
		m.net.refused++
		m.clock.set(timerNetTry, doubled(m.cfg.SwitchWait, m.cfg.RetryMax, m.net.refused))
		m.planner.beginSwitchover(Ask{Op: OpSwitchover, Force: true}, m.with)
		m.planner.why = "clients cannot reach the VM on host " + m.cfg.Self + ": " + m.net.why
		m.planner.read = true // the arbiter may be on that network, too: the other node has to reach it
	}
}

// unreached says why the guest should not go to a node: clients do not reach it there, and do here. "" if nothing is known against it.
// override is what an operator types to move the guest anyway.
func (m *Machine) unreached(node, override string) string {
	s := m.peers.lastStatus(node)
	if s == nil || !s.NetworkKnown || s.NetworkLost <= m.net.now {
		return ""
	}
	return "clients could not reach the VM on host " + node + ": " + s.NetworkWhy + "; repair its network and wait 10 s, or use " + override
}

// Defaults of Config.
const (
	networkLoss = time.Second
	networkBack = 10 * time.Second
)
