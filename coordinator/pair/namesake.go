package pair

import (
	"fmt"
	"slices"

	"colod/coordinator/pair/identity"
)

// namesakes handles two machines that have the same host name, as when a host was replaced and the
// old machine is switched on again. Package identity detects that case, and this handler acts on
// it. It does so by a mark in the ownership record, which names the run of colod that wrote the
// record. toFenced ends the QEMU here (fenced.go).
type namesakes struct{ m *Machine }

// yield ends the QEMU here, or the attempt to start one, if the ownership record means another
// machine by this host's name. It reports whether it did.
func (n namesakes) yield() bool {
	m := n.m
	hasOrWantsQEMU := m.qemu.isActive() || m.state == Claiming || m.state == Promoting
	hasGivenUp := m.state == Fenced || m.state == Stopped || m.state == Ready
	if !hasOrWantsQEMU || hasGivenUp || m.claiming.overrulesRecord() ||
		!m.cfg.Identity.NamesAnotherMachine(m.qemu.id != 0) {
		return false
	}
	m.toFenced("the ownership record names another machine that is also called " + m.cfg.Self)
	return true
}

// explainNamesake returns the text for an operator when a namesake has overwritten this host's
// ownership record.
func explainNamesake(host, vm string) string {
	return fmt.Sprintf("another machine named %s has started the VM too, and this host takes the ownership record back. Switch that machine off. "+
		"If it keeps serving clients until then, run: colod migrate %s", host, vm)
}

// refuseIfReplaced refuses the requests with which a replaced machine would change the ownership
// record. It reports whether it refused a.
func (n namesakes) refuseIfReplaced(a Ask) bool {
	m := n.m
	if m.qemu.id != 0 || !m.cfg.Identity.IsReplaced() || !slices.Contains([]Op{OpStart, OpAdopt, OpForce, OpDelete, identity.OpChoose}, a.Op) {
		return false
	}
	m.requests.reply(a, m.cfg.Identity.ExplainReplaced())
	return true
}

// pollProtected makes a protected primary read the ownership record periodically. Nothing else
// would show the primary that a namesake runs the VM too.
//
// A system backup of the secondary's host that reaches no primary looks like the heir after a power
// cut, and may win the record. The real primary then ends its own QEMU at this read.
func (n namesakes) pollProtected() {
	m := n.m
	// Without a report, this host has no identity by which a namesake could be told from it.
	if m.role != Primary || m.state != Protected && m.state != Checkpointing || m.cfg.Identity.Report() == nil {
		return
	}
	// A planned operation (planned.go), the end of colod and a write of the record that is under way
	// use the record for their own purposes.
	if m.planner.step == planNone && !m.quit && m.owner.SwapOp == 0 {
		m.readRecord()
	}
	m.clock.set(timerOwner, unprotectedPoll)
}
