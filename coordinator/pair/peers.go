package pair

import "time"

// This file has the pair machine's exported view of the other hosts, and the part of
// Machine.observe that handles their messages. peerset.go stores what is known about each host.

// Partner returns the other host of the present session. Without a session it returns the primary
// of the ownership record, or the record's secondary if this host is the primary. It returns "" if
// there is no such host.
func (m *Machine) Partner() string {
	switch {
	case m.session != "":
		return m.partner
	case !m.owner.Record.Exists():
		return ""
	case m.owner.Record.Primary != m.cfg.Self:
		return m.owner.Record.Primary
	}
	return m.owner.Record.Secondary
}

// PeerUp reports whether the named host is connected.
func (m *Machine) PeerUp(name string) bool { return m.peers.isUp(name) }

// PeerStatus returns the last status that the named host has sent over the present connection, or
// nil.
func (m *Machine) PeerStatus(name string) *Status {
	s := m.peers.lastStatus(name)
	if s == nil {
		return nil
	}
	c := *s
	return &c
}

// Peers returns the names of all other hosts that are known here, those of the VM's list first.
func (m *Machine) Peers() []string { return append([]string(nil), m.peers.order...) }

// observeMessage handles what a message means in every state, and reports whether the state's
// handler is to see the message. Messages of a session count only if they come from the session's
// other host.
func (m *Machine) observeMessage(ev Received) bool {
	switch msg := ev.Msg.(type) {
	case Status:
		m.observeStatus(ev.From, msg)
	case Request:
		// An operator has asked on another host. The request is handled like a local one, but the
		// answer goes to that host.
		m.dispatch(Ask{
			from: ev.From, Op: msg.Op, Grace: time.Duration(msg.GraceMS) * time.Millisecond,
			Target: msg.Target, Role: msg.Role, On: msg.On, Force: msg.Force, Wished: msg.Wished, Orderly: msg.Orderly,
		})
		return false
	case Reply:
		m.requests.relayReply(ev.From, msg)
		return false
	case HandOver:
		if ev.From == m.Partner() && m.role == Secondary && (m.state == Protected || m.state == Checkpointing) {
			return true
		}
		if m.claiming.planned && ev.From == m.claiming.host && (m.state == Claiming || m.state == Promoting || m.state == Unprotected) {
			return false // this host is already carrying that takeover out
		}
		m.peers.refuse(ev.From, msg.Session, "host "+m.cfg.Self+" is "+m.state.Word()+": "+m.reason)
		return false
	case Prepare:
		m.cfg.Identity.Hear(ev.From, msg.Identity) // stores the history of that host's disks
		m.ready.receiveOffer(ev.From, msg)
		return false
	case Abort:
		m.retryWaiver(msg.Session)
		return ev.From == m.Partner()
	case PeerQEMUDied:
		m.nameLateCause(ev.From, msg)
		return ev.From == m.Partner()
	default:
		return ev.From == m.Partner()
	}
	return true
}

// restarted is the internal event that another host's colod is a new process, which has lost all
// state of the session.
type restarted struct{ peer string }

func (restarted) isEvent() {}

// observeStatus stores another host's status, and acts on what has changed.
func (m *Machine) observeStatus(from string, msg Status) {
	change := m.peers.storeStatus(from, &msg)
	if from == m.partner && m.role == Secondary && (m.state == Protected || m.state == Checkpointing) {
		m.cfg.Identity.Follow() // the disks here take the history of the primary's
	}
	if change.restarted {
		m.handleRestartedHost(from)
	}
	if change.becameReady {
		m.handleReadyHost(from)
	}
	m.adoptMaintenance(maintenance{on: msg.Maintenance, why: msg.MaintenanceWhy, rev: msg.MaintenanceRev})
	m.wish.learn(msg.Wish) // a stored request to restart the VM
	if change.restartedWhileUp {
		m.dispatch(restarted{from})
	}
	m.noteReportedCrash(from, CrashKind(msg.CopyCrashed), msg.Reboots)
	m.catchUpRecord()
	// The primary has left the session that is being synchronised. If it is claiming, the record is
	// about to change, and a later status follows.
	if m.state == Syncing && m.role == Secondary && from == m.partner && msg.Session != m.session && msg.State != Claiming {
		m.syncing.handlePrimaryLoss("host " + m.partner + " has ended the session")
	}
}
