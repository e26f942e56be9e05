package display

import (
	"fmt"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/internal/util/termsafe"
)

// FindVM returns a VM of the site.
func FindVM(site *api.Overview, name string) (*api.OverviewGuest, error) {
	var names []string
	for i := range site.Guests {
		if site.Guests[i].Status.Pair == name {
			return &site.Guests[i], nil
		}
		names = append(names, site.Guests[i].Status.Pair)
	}
	return nil, fmt.Errorf("there is no VM %q; the hosts have %s", name, termsafe.List(names))
}

// FindSecondary returns the host that runs the VM's secondary, or "".
func FindSecondary(p *api.PairStatus) string {
	if !p.Protected() {
		return ""
	}
	return p.Standby
}

// Attention is something that needs attention, with the VMs, the host or the witness that it
// concerns.
type Attention struct {
	Subject string
	verdict.Issue
}

// ListAttention returns what needs attention, the worst first. VMs with the same trouble share an
// entry.
func ListAttention(site *api.Overview) (all []Attention) {
	add := func(subject string, v *verdict.Verdict) {
		issues := v.Issues
		if !slices.Contains([]string{verdict.Protected, verdict.Stopped, verdict.Up}, v.Code) {
			issues = append([]verdict.Issue{{Level: v.Level, Why: v.Why, Advice: v.Advice}}, issues...)
		}
		for _, issue := range issues {
			if i := slices.IndexFunc(all, func(a Attention) bool { return a.Why == issue.Why && a.Advice == issue.Advice }); i >= 0 {
				all[i].Subject += ", " + subject
			} else {
				all = append(all, Attention{subject, issue})
			}
		}
	}
	for _, g := range site.Guests {
		add(g.Status.Pair, g.Status.Verdict)
	}
	for _, h := range site.Hosts {
		add("host "+h.Name, h.Verdict)
	}
	if site.WitnessVerdict.Code != verdict.Unknown { // which it is in the first seconds of colod
		add("witness", site.WitnessVerdict)
	}
	slices.SortStableFunc(all, func(a, b Attention) int { return b.Level.Rank() - a.Level.Rank() })
	return all
}
