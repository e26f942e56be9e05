package peer

import (
	"context"
	"slices"

	"colod/coordinator/witness"
)

// This file connects the drivers to package fencing. A fencing command switches a whole host off,
// so the decision to run it is made for all VMs together.

// PassFencing runs a VM's fencing command if the site allows that.
func (s *Set) PassFencing(host string, command []string, run func() error) error {
	// If the host is dead, report that to all VMs now, so that no VM keeps the others waiting.
	s.LoseUnlessAlive(host)
	return s.fencing.Pass(s.ctx, host, command, run)
}

// listVMsOf returns the VMs of this host, and the VMs in the given host's last description of
// itself.
func (s *Set) listVMsOf(host string) []string {
	all := s.own.VMNames()
	for _, p := range s.own.Applied().Pairs { // some of these VMs have no driver here
		all = append(all, p.Name)
	}
	if e := s.LastEntry(host); e != nil {
		all = append(all, e.Pairs...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (s *Set) readRecord(ctx context.Context, vm string) (witness.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Arbiter.Limit())
	defer cancel()
	return s.witness.Get(ctx, vm)
}
