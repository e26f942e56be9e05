package coordinator

import (
	"context"
	"slices"

	"colod/coordinator/arbiter"
)

// PassFencing runs a VM's fencing command if the site allows that.
func (n driverNetwork) PassFencing(host string, command []string, run func() error) error {
	n.loseUnlessAlive(host) // no VM is to keep the others waiting
	return n.fencing.Pass(n.ctx, host, command, run)
}

// listVMsOf returns the VMs of this host, and those that another one has named last.
func (n *Node) listVMsOf(host string) []string {
	all := n.PairNames()
	for _, p := range n.roster.Applied().Pairs { // some have no driver here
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
