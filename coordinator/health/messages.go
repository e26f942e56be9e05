package health

import (
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/health/notify"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
)

// This file turns a VM's verdict (vm.go) into the condition about which people get mail or other
// messages. A view is the state of one VM as another host has reported it. A supervised part is
// something that the daemon checks regularly, such as the witness.

// DescribeVM returns a VM's condition for package notify, which sends messages to people. It
// runs every second, so it uses only what a host knows without asking: its own status and
// supervised parts, and the views of the hosts that are alive.
//
// The primary's host sends the messages. If that host is not alive, the first of the other hosts by
// name does.
func DescribeVM(now time.Time, st *api.PairStatus, parts []api.SupervisedPart, others []registry.View) notify.VM {
	reports := []api.OverviewGuest{{Status: *st}}
	hosts := []api.OverviewHost{{Name: st.Node, Up: true, Supervision: parts}}
	sender := st.Node
	for _, v := range others {
		reports = append(reports, api.OverviewGuest{Status: api.PairStatus{Pair: st.Pair, Node: v.Node, State: v.State, Role: v.Role, Generation: v.Generation, Reason: v.Reason}})
		if v.State != pair.Stopped.String() || v.Generation <= st.Generation {
			// a view does not say whether the VM was shut down
			reports[len(reports)-1].Status.Speaker = st.Speaker
		}
		hosts, sender = append(hosts, api.OverviewHost{Name: v.Node, Up: true}), min(sender, v.Node)
	}
	if slices.ContainsFunc(hosts, func(h api.OverviewHost) bool { return h.Name == st.Speaker }) {
		sender = st.Speaker
	}
	for _, p := range ListPeers([]api.PairStatus{*st}) {
		hosts = append(hosts, api.OverviewHost{Name: p.Node, Up: p.Up})
	}
	v := JudgeVM(now, reports, hosts)
	g := notify.VM{Name: st.Pair, Condition: ConditionOf(v), Primary: st.Speaker, Reason: st.Reason, Held: st.Maintenance != nil}
	if v.Code == verdict.Halted || v.Code == verdict.NoNetwork || g.Condition == notify.Damaged {
		g.Reason = v.Why // the pair machine's state does not show these faults
	}
	switch {
	case st.Role == pair.Primary.String() && isServing(st.State):
		g.Primary, sender = st.Node, st.Node
	case g.Condition != notify.NotServed && g.Condition != notify.ShutDown:
		g.Primary, sender = newVM(reports, hosts).primary, ""
	}
	g.Ours = sender == st.Node
	return g
}

// ConditionOf returns the kind of message that belongs to a verdict.
func ConditionOf(v *verdict.Verdict) notify.Condition {
	switch {
	case v.Has(verdict.Stopped, verdict.Deleted, verdict.Released):
		return notify.ShutDown
	case v.Has(verdict.Unknown, verdict.Down, verdict.Halted, verdict.NoNetwork, verdict.Starting, verdict.Moving):
		return notify.NotServed
	case v.Has(verdict.Unprotected, verdict.Copying):
		return notify.Unprotected
	case v.Has(verdict.Damaged):
		return notify.Damaged
	}
	return notify.Protected
}
