package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/alerts"
	"colod/coordinator/health/metrics"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
)

// This file builds the overview of a site. Each host contributes a share: an overview of only
// itself and its VMs. The host that was asked merges the shares.
//
// A verdict is the condition of a VM, a host or the witness, with its reason and advice. A host
// that gives no share is known from its "views": the short state of each VM that it has last
// published. A "report" here is what one host says of one VM.

// MakeShare returns the parts of a host's share that follow from its status. The other arguments
// are those of JudgeHost.
func MakeShare(now time.Time, st *api.NodeStatus, sample *metrics.Snapshot, trends []alerts.Finding) api.Overview {
	o := api.Overview{Node: st.Node, Witness: []string{}, Hosts: []api.OverviewHost{{
		Name: st.Node, Up: true, Version: st.Version, Since: st.Since, Supervision: st.Supervision, Warnings: st.Warnings,
		Verdict: JudgeHost(now, st, sample, trends),
	}}}
	for _, p := range st.Pairs {
		p.Divergences.Last = nil // it contains bytes of the VM's output
		o.Guests = append(o.Guests, api.OverviewGuest{Status: p, Primary: p.Speaker})
	}
	return o
}

// MergeShares makes the overview, with all verdicts, from the hosts' shares. The first share is
// that of the host that answers. cluster supplies what is known of the hosts that did not answer.
func MergeShares(now time.Time, shares []api.Overview, cluster *api.Cluster) api.Overview {
	o := api.Overview{Node: shares[0].Node, Witness: shares[0].Witness, Guests: []api.OverviewGuest{}}
	hosts, vms := map[string]api.OverviewHost{}, map[string][]api.OverviewGuest{}
	for _, share := range shares {
		h := share.Hosts[0]
		if i := slices.IndexFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.Name == h.Name }); i >= 0 {
			n := &cluster.Nodes[i]
			h.Version, h.CPUs, h.MemTotal, h.MemFree = cmp.Or(h.Version, n.Colod), n.CPUs, n.MemTotal, n.MemFree
		}
		hosts[h.Name], o.Hosts = h, append(o.Hosts, h)
		for _, g := range share.Guests {
			vms[g.Status.Pair] = append(vms[g.Status.Pair], g)
		}
	}
	slices.SortFunc(o.Hosts, func(a, b api.OverviewHost) int { return strings.Compare(a.Name, b.Name) })
	for _, p := range cluster.Pairs {
		for _, v := range p.Views {
			if h := hosts[v.Node]; h.Problem != "" {
				vms[p.Name] = append(vms[p.Name], makeVMFromView(&p, &v, &h))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(vms)) {
		o.Guests = append(o.Guests, mergeVMReports(vms[name], o.Node, hosts))
	}
	judgeSite(now, &o, slices.Concat(slices.Collect(maps.Values(vms))...))
	return o
}

// makeVMFromView returns the little that is known of a VM on a host that gave no share.
func makeVMFromView(p *registry.Pair, v *registry.View, h *api.OverviewHost) api.OverviewGuest {
	g := api.OverviewGuest{Primary: p.Record.Primary, Note: h.Problem, Stale: !h.Up, Status: api.PairStatus{
		Pair: p.Name, Node: v.Node, State: v.State, Role: v.Role, Generation: v.Generation, Reason: v.Reason, Since: v.Since,
		Standby: p.Record.Secondary, Peers: []api.Peer{},
	}}
	// without the witness there is no record
	if v.Role == pair.Primary.String() && v.Generation >= p.Record.Generation {
		g.Primary = v.Node
	}
	if !p.Record.Ended {
		g.Status.Speaker = g.Primary
	}
	return g
}

// mergeVMReports picks the best of the hosts' reports of one VM, and completes it from the other
// reports. A report with a note was made by makeVMFromView.
func mergeVMReports(all []api.OverviewGuest, self string, hosts map[string]api.OverviewHost) api.OverviewGuest {
	newest := slices.MaxFunc(all, func(a, b api.OverviewGuest) int { return cmp.Compare(a.Status.Generation, b.Status.Generation) })
	rank := func(g api.OverviewGuest) (n int) {
		for _, good := range []bool{!g.Stale, g.Note == "", g.Status.Node == newest.Primary, g.Status.Generation == newest.Status.Generation} {
			if n *= 2; good {
				n++
			}
		}
		return n
	}
	g := slices.MaxFunc(all, func(a, b api.OverviewGuest) int { return rank(a) - rank(b) })
	g.Primary = newest.Primary
	if g.Primary != "" && g.Primary != g.Status.Node {
		g.Cost, g.Note = nil, cmp.Or(hosts[g.Primary].Problem, fmt.Sprintf("host %s does not report this VM", g.Primary))
	}
	g.Kept, g.OnOneHost = nil, nil
	for _, o := range all {
		st := &o.Status
		g.Here = g.Here || st.Node == self
		// A host that is merely ready does not know the VM's state. The primary's host does, even
		// if it has given no share in time.
		if st.Node == g.Primary && !o.Stale && g.Status.State == pair.Ready.String() && st.Generation >= g.Status.Generation {
			g.Status.State, g.Status.Reason, g.Status.Cause, g.Status.Since = st.State, st.Reason, st.Cause, st.Since
		}
		if b := st.LastBackup; b != nil && (g.Status.LastBackup == nil || b.Time.After(g.Status.LastBackup.Time)) {
			g.Status.LastBackup = b
		}
		if st.Disks != nil {
			g.Kept, g.OnOneHost = append(g.Kept, st.Disks.Kept...), append(g.OnOneHost, st.Disks.OnlyHere...)
			// A host knows only the comparisons that it has made as the primary.
			disks := *cmp.Or(g.Status.Disks, new(api.DiskStatus)) // a copy, because the report may be cached
			if v := st.Disks.Verified; v != nil && (disks.Verified == nil || v.Time.After(disks.Verified.Time)) {
				disks.Verified, g.Status.Disks = v, &disks
			}
		}
		if len(st.Crashes) > 0 && (g.Crash == nil || st.Crashes[0].Time.After(g.Crash.Time)) {
			g.Crash, g.CrashNode = &st.Crashes[0], st.Node
		}
	}
	return g
}
