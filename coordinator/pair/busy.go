package pair

import (
	"slices"
	"time"
)

// This file tells callers whether the VM is in the middle of a change that ends automatically, so
// that they can wait for it.
//
// m.choice is the search for a secondary's host, and its op is not 0 while the driver chooses one
// (chooser.go). m.owner has the newest known ownership record, whose generation grows with each
// write. state.go explains the states, and idle.go what Idle waits for. Stopped has settled when no
// QEMU is left and no write of the record is due (stopped.go).

// After a move or a new setting, the other host needs a moment until it takes a secondary, and the
// first attempts may fail.
const (
	copyExpectedFor  = 20 * time.Second
	copyExpectedTill = 3 // failures in a row
)

// FindWork reports what is under way on this host and will end automatically: a change of roles, or
// a copy of the VM to a secondary.
func (m *Machine) FindWork() (changesRoles, copies bool) {
	return m.planner.changesRoles(), m.syncing.isExpected()
}

// isExpected reports whether the VM is being copied, or will be in a moment without anybody's help.
func (st *syncingState) isExpected() bool {
	m := st.m
	if m.state != Unprotected {
		return m.state == Syncing
	}
	// A host is being chosen, or the VM has not been unprotected for long and few attempts failed.
	isDue := m.choice.op != 0 || m.choice.failures <= copyExpectedTill && m.clock.now-m.unprotectedAt < copyExpectedFor
	// A copy also needs a connected host that is not known to be shutting down or drained.
	return m.autoProtects() && !m.qemu.paused && isDue &&
		slices.ContainsFunc(m.peers.order, func(name string) bool {
			s := m.peers.lastStatus(name)
			return m.peers.isUp(name) && (s == nil || !s.HostEnds && s.Cause != CauseDrained)
		})
}

// changesRoles reports whether this host is between two settled states, or is about to leave one.
func (p *planner) changesRoles() bool {
	m := p.m
	for _, name := range m.peers.order { // a host without a copy reads the record only now and then
		if s := m.peers.lastStatus(name); s != nil && s.Generation > m.owner.Record.Generation && !m.owner.WitnessDown {
			return true
		}
	}
	switch m.state {
	case Claiming, Switching, Fenced:
		return !m.owner.WitnessDown
	case Promoting:
		return !m.Cause().IsStartFailure()
	case Idle:
		// A held start and a replaced witness may need an operator. The other waits end
		// automatically if the witness and the other host answer.
		return m.idle.wait != waitHeld && m.idle.wait != waitFormer && !m.owner.WitnessDown && m.peers.isUp(m.Partner())
	case Stopped:
		return !m.stopped.settled && !m.owner.WitnessDown
	case Protected, Checkpointing:
		// The session is broken, colod is stopping, or a planned change of roles is under way.
		return m.unusable != "" || m.quit || m.planner.step != planNone
	}
	return false
}
