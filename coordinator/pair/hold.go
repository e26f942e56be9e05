package pair

// startHold holds the objections of the rest of colod to a start of the VM from its disks. The
// driver renews them before each result of a read of the ownership record. A takeover by a running
// copy ignores them. To hold means here to delay a start, and has nothing to do with held output.
// An Ask is a request (event.go). Its Wished marks a step of a stored restart (wish.go), and its
// step marks one of an operator's choice of disks (selection.go).
type startHold struct {
	settings  string // why the VM's settings may be wrong; only --force overrules it
	overruled bool   // an operator has started the VM with --force despite settings
	order     string // for which other VM this VM waits after a power cut
	isPast    bool   // order no longer matters: a QEMU has run here, or an operator starts the VM
}

// explain returns why the VM is not started now, or "".
func (h *startHold) explain() string {
	switch {
	case h.settings != "" && !h.overruled:
		return h.settings
	case !h.isPast:
		return h.order
	}
	return ""
}

// admit returns why an operator's start is refused, or "".
func (h *startHold) admit(a Ask) string {
	h.isPast = true
	if h.settings == "" || h.overruled || a.Op == OpAdopt {
		return ""
	}
	// The Force of a stored restart or of a selection applies only to the images.
	if !a.Force || a.Wished || a.step {
		return "the VM is not started: " + h.settings
	}
	h.overruled = true
	return ""
}

// changeHold stores a new objection, a.Why. It is about the order of starts if a.On is set, and
// about the settings otherwise. If the start is already held and the objection has changed, Idle
// decides again.
func (st *idleState) changeHold(a Ask) {
	m := st.m
	was := m.hold.explain()
	if m.hold.settings, m.hold.order = a.Why, ""; a.On {
		m.hold.settings, m.hold.order = "", a.Why
	}
	if m.state == Idle && st.wait == waitHeld && m.hold.explain() != was {
		st.wait = waitFacts
	}
}
