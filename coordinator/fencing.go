package coordinator

import (
	"context"
	"slices"

	"colod/coordinator/witness"
)

// This file connects the drivers to package fencing. A fencing command switches a whole host off,
// so the decision to run it is made for all VMs together.

// PassFencing runs a VM's fencing command if the site allows that.
func (n driverNetwork) PassFencing(host string, command []string, run func() error) error {
	// If the host is dead, report that to all VMs now, so that no VM keeps the others waiting.
	n.loseUnlessAlive(host)
	return n.fencing.Pass(n.ctx, host, command, run)
}

// listVMsOf returns the VMs of this host, and the VMs in the given host's last description of
// itself.
func (n *Node) listVMsOf(host string) []string {
	all := n.PairNames()
	for _, p := range n.roster.Applied().Pairs { // some of these VMs have no driver here
		all = append(all, p.Name)
	}
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[host]; o != nil && o.entry != nil {
		all = append(all, o.entry.Pairs...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (n *Node) readRecord(ctx context.Context, vm string) (arbiter.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Arbiter.Limit())
	defer cancel()
	return n.arb.Get(ctx, vm)
}
