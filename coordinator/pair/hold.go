package pair

// startHold is what the rest of colod has against a start of the guest from its disks. The driver
// renews it before each result of a read of the record. A takeover by a running copy ignores it.
type startHold struct {
	settings  string // why the guest's settings may be wrong; only --force overrules it
	overruled bool
	order     string // for which VM it waits after a power cut
	isPast    bool   // its turn no longer matters: a VM has been here, or an operator starts it
}

// explain returns why the guest is not started now, or "".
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
	if !a.Force || a.Wished || a.step { // the force of a stored wish or a choice is for the images
		return "the VM is not started: " + h.settings
	}
	h.overruled = true
	return ""
}

// changeHold stores a new hold. A guest that is held already gets its reason anew.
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
