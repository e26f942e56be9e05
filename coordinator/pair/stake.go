package pair

import "colod/coordinator/internal/rollcall"

// Stake is what the guest has on this node, for the hosts' roll call.
func (m *Machine) Stake() rollcall.Stake {
	s := rollcall.Stake{VM: m.cfg.Pair, IsSecondary: m.role == Secondary, Cards: m.cfg.Cards, LostCards: m.net.now}
	switch m.state {
	case Protected, Checkpointing:
		s.Partner, s.HasCopy = m.with, m.vm.isActive()
	case Solo, Syncing, Claiming, Promoting:
		s.HasCopy = m.vm.isActive()
	}
	return s
}
