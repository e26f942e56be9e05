package pair

import "time"

// network tracks whether clients can reach the VM on this host. If they reach it better on the
// secondary's host, the primary begins a switchover. A loss counts after Config.NetworkLoss, and a
// recovery only after the longer Config.NetworkBack, so that a flapping link does not move the VM
// back and forth. m.planner carries the switchover out (planned.go), and m.partner is the
// secondary's host.
type network struct {
	known bool   // the driver has reported at least once
	lost  int    // network cards that no client reaches here, as reported to the other hosts
	why   string // why they are not reached; "" if all are reached

	now    int // like lost, but from the driver's last report, which may not count yet
	nowWhy string

	refused int // switchovers to the better host that were tried since lost was last set
}

// handleNetworkReport stores the driver's report. The first report counts at once. A later change
// counts only if it lasts until timerNetwork expires.
func (m *Machine) handleNetworkReport(ev Network) {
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
	case n.now == was && m.clock.isSet(timerNetwork): // the timer keeps running
	case n.now > n.lost:
		m.clock.set(timerNetwork, m.cfg.NetworkLoss)
	default:
		m.clock.set(timerNetwork, m.cfg.NetworkBack)
	}
	if n.now < n.lost && m.planner.why != "" && (m.planner.step == planCheck || m.planner.step == planCover) {
		m.planner.abort("the VM stays where it is: clients can reach it again")
	}
}

// networkSettled makes the driver's last report count, and sends it to the other hosts.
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

// Unreachable says why clients cannot reach the VM on this host, or "".
func (m *Machine) Unreachable() string { return m.net.why }

// moveIfUnreachable runs after every event. It moves a VM that clients cannot reach here to the
// secondary's host, if fewer network cards are lost there.
func (m *Machine) moveIfUnreachable() {
	s := m.peers.lastStatus(m.partner)
	switch {
	case m.net.lost == 0 || m.net.now < m.net.lost, m.role != Primary, m.state != Protected && m.state != Checkpointing:
		// Clients reach the VM here, the network is recovering, or this is no protected primary.
	case s == nil || !s.NetworkKnown || s.NetworkLost >= m.net.lost || s.HostEnds, m.doDisksDiffer():
		// The other host is not known to be better, is shutting down, or has other disks.
	case m.handover.on, m.maint.on, m.clock.isSet(timerNetTry), m.planner.explainObstacle() != "":
		// The VM is being moved anyway, may not be moved now, or the last attempt was too recent.
	default:
		m.net.refused++
		m.clock.set(timerNetTry, doubled(m.cfg.SwitchWait, m.cfg.RetryMax, m.net.refused))
		m.planner.beginSwitchover(Ask{Op: OpSwitchover, Force: true}, m.partner)
		m.planner.why = "clients cannot reach the VM on host " + m.cfg.Self + ": " + m.net.why
		// The witness may be on the lost network, so only the other host must reach it.
		m.planner.read = true
	}
}

// explainUnreachable returns why the VM should not move to a host: more network cards are lost
// there than here. It returns "" if nothing is known against the move. override is what an operator
// types to move the VM anyway.
func (m *Machine) explainUnreachable(host, override string) string {
	s := m.peers.lastStatus(host)
	if s == nil || !s.NetworkKnown || s.NetworkLost <= m.net.now {
		return ""
	}
	return "clients could not reach the VM on host " + host + ": " + s.NetworkWhy + "; repair its network and wait 10 s, or use " + override
}

// The defaults of Config.NetworkLoss and Config.NetworkBack.
const (
	networkLoss = time.Second
	networkBack = 10 * time.Second
)
