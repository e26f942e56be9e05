package pair

import "colod/coordinator/witness/rollcall"

// Stake returns what this host has of the VM: its role, its copy and the state of its network
// cards. The hosts' roll call (package rollcall) uses that. When two hosts miss each other's
// heartbeats, the roll call decides which of them may first try to win the ownership record.
func (m *Machine) Stake() rollcall.Stake {
	s := rollcall.Stake{VM: m.cfg.VM, IsSecondary: m.role == Secondary, Cards: m.cfg.Cards, LostCards: m.net.now}
	switch m.state {
	case Protected, Checkpointing:
		s.Partner, s.HasCopy = m.partner, m.qemu.isActive()
	case Unprotected, Syncing, Claiming, Promoting:
		s.HasCopy = m.qemu.isActive()
	}
	return s
}
