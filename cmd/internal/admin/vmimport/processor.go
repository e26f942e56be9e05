package vmimport

import (
	"context"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/site/placement"
	"colod/internal/hardware"
)

// fitProcessor gives a VM without a model the best processor that its hosts support. A VM with a
// model keeps those of its flags against speculation attacks that all of them have.
func (o *Options) fitProcessor(ctx context.Context, m *Machine, listed []config.PairNode) {
	if o.CPU != "" || m.CPU != "" && len(m.hadFlags) == 0 {
		return
	}
	facts, flags := o.describeHosts(ctx, listed)
	if m.CPU == "" {
		if m.CPU = placement.ChooseCPU(facts); m.CPU != placement.CPUs[0] {
			m.differs("the VM gets the cpu %s, without AVX2, because a host lacks that or has not described its processor: "+
				"a system for x86-64-v3 does not boot on it. --cpu names another", m.CPU)
		}
	} else {
		isShared := func(flag string) bool { return slices.Contains(flags, flag) }
		if lost := slices.DeleteFunc(slices.Clone(m.hadFlags), isShared); len(lost) > 0 {
			m.differs("cpu flags that not all hosts are known to have are not carried over: %s", strings.Join(lost, ", "))
		}
		flags = slices.DeleteFunc(flags, func(flag string) bool { return !slices.Contains(m.hadFlags, flag) })
	}
	for _, flag := range flags {
		m.CPU += ",+" + flag
	}
}

// describeHosts returns the models of the listed hosts, and the flags against speculation attacks
// that each host has which may carry the VM. While the daemon does not run, only this host's models
// count.
func (o *Options) describeHosts(ctx context.Context, listed []config.PairNode) (facts []placement.Facts, flags []string) {
	var site []api.ClusterNode
	if cl, err := o.Daemon.FetchCluster(ctx); err == nil {
		site = cl.Nodes
	}
	var offered [][]string
	for _, n := range site {
		isListed := slices.ContainsFunc(listed, func(p config.PairNode) bool { return p.Name == n.Name })
		if isListed {
			facts = append(facts, placement.Facts{Node: n.Node})
		}
		if isListed || n.Spare {
			offered = append(offered, n.GuestFlags)
		}
	}
	if len(facts) == len(listed) { // these flags differ even between similar hosts, so none is guessed
		flags = hardware.IntersectFlags(offered)
	}
	if len(facts) == 0 {
		facts = []placement.Facts{Host(ctx)}
	}
	return facts, flags
}
