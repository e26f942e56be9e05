package pair

import (
	"fmt"
	"slices"

	"colod/internal/site/identity"
)

// namesakes acts on what package identity finds. Two machines can have one name, as when a host
// was replaced and is switched on again.
type namesakes struct{ m *Machine }

// yield ends the VM here, or the attempt to start one, if the record means another
// machine by this host's name. It reports whether it did.
func (n namesakes) yield() bool {
	m := n.m
	holds := m.vm.isActive() || m.state == Claiming || m.state == Promoting
	if !holds || m.state == Fenced || m.state == Stopped || m.state == Standby || m.claiming.overrulesRecord() ||
		!m.cfg.Identity.NamesAnotherMachine(m.vm.id != 0) {
		return false
	}
	m.toFenced("the ownership record names another machine that is also called " + m.cfg.Self)
	return true
}

func explainNamesake(host, pair string) string {
	return fmt.Sprintf("another machine named %s has started the VM too, and this host takes the ownership record back. Switch that machine off. "+
		"If it has an earlier release of colod, it serves clients until then, or until you run: colod migrate %s", host, pair)
}

// refuseIfReplaced refuses the requests with which a replaced machine would change the record.
func (n namesakes) refuseIfReplaced(a Ask) bool {
	m := n.m
	if m.vm.id != 0 || !m.cfg.Identity.IsReplaced() || !slices.Contains([]Op{OpStart, OpAdopt, OpForce, OpDelete, identity.OpChoose}, a.Op) {
		return false
	}
	m.requests.reply(a, m.cfg.Identity.ExplainReplaced())
	return true
}

// pollProtected has a protected primary read the record now and then. Nothing else would tell it
// that a namesake runs the VM too.
func (n namesakes) pollProtected() {
	m := n.m
	if m.role != Speaker || m.state != Protected && m.state != Checkpointing || m.cfg.Identity.Report() == nil {
		return
	}
	if m.planner.step == planNone && !m.quit && m.owner.SwapOp == 0 { // these read the record for their own ends
		m.readRecord()
	}
	m.clock.set(timerOwner, soloPoll)
}
