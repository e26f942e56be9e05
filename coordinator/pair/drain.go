package pair

// draining handles a host that is drained, which means that it is emptied of VMs for maintenance.
// An Ask is an operator's request, and its field from is set if another host has passed it on.
// m.partner is the host of the other copy. toFenced ends the QEMU here (fenced.go).
type draining struct {
	m  *Machine
	on bool
}

// change makes this host refuse new secondaries and planned moves (a.On), or accept them again. A
// takeover after a fault and the restart of a VM that belongs here stay possible. With a.Force, the
// secondary here ends. It returns why the request is refused, or "".
func (d *draining) change(a Ask) string {
	m := d.m
	if a.from != "" {
		return "a host is drained by a command on that host"
	}
	if d.on != a.On {
		d.on = a.On
		m.sendStatus()
	}
	if a.On && a.Force && m.role == Secondary {
		if why := d.explainNeededSecondary(); why != "" {
			return why
		}
		reason := "host " + m.cfg.Self + " is drained"
		m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: reason})
		m.toFenced(reason)
	}
	m.requests.reply(a, "")
	return ""
}

// explainNeededSecondary returns why the secondary here must not end now, or "".
func (d *draining) explainNeededSecondary() string {
	m := d.m
	primary := m.peers.lastStatus(m.partner)
	switch {
	case m.state != Protected && m.state != Checkpointing && m.state != Syncing:
		return m.explainBusy()
	case !m.peers.isUp(m.partner), primary == nil, primary.Role != Primary, !primary.HasQEMU, primary.HostEnds,
		m.secondary.heldTakeover != "", m.secondary.suspicion != "":
		// The primary is not known to run the VM, or its host is shutting down. Or this secondary
		// has lost the primary or its stream of state already.
		return "the secondary here may be the VM's last copy; see colod status"
	case m.owner.WitnessDown:
		return "the witness does not answer, and the VM needs it to continue without its secondary"
	}
	return ""
}
