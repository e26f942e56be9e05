package report

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file ranks the causes of divergences by what they cost while the VM serves its clients. A
// divergence is incidental if it comes from the start of a protection, from an ssh login, or from
// upkeep of the network such as ARP and DHCP. A protection is the time for which the VM has one
// secondary.

// A boot and a login have few divergences, but each can hold a frame for a second. By their cost
// alone they would hide the cause that every client of the VM's service pays for.

// A protection's start lasts until a response to a client differs, but no longer than this.
const (
	startTime        = 5 * time.Minute
	startCheckpoints = 1000
)

// leastServingShare is the part of the divergences that must be left without the incidental ones.
// Below it, what looks incidental is the VM's work, as on a server for sftp or a DNS forwarder.
const leastServingShare = 0.2

// incidentFinder finds the divergences for which no client of the VM's service has waited.
type incidentFinder struct {
	last      *Report
	began     time.Time // the first report of the present protection
	isServing bool
}

// isIncidental takes the next report in the order of time.
func (f *incidentFinder) isIncidental(r *Report) bool {
	if l := f.last; l == nil || r.Generation != l.Generation || r.Node != l.Node {
		f.began, f.isServing = r.Time, false
	}
	f.last = r
	if r.Flow.isUpkeep() {
		return true
	}
	isResponse := r.Bytes != nil && !r.Flow.Outgoing
	f.isServing = f.isServing || isResponse || r.Epoch >= startCheckpoints || r.Time.Sub(f.began) >= startTime
	return !f.isServing
}

// isUpkeep reports whether the flow is a login to the VM, or keeps the VM on its network.
func (f *Flow) isUpkeep() bool {
	isLogin := f.Service == "ssh" && !f.Outgoing
	isLease := f.Kind == "udp" && (f.GuestPort == 68 || f.GuestPort == 546) // the clients of DHCP and DHCPv6
	return isLogin || isLease || slices.Contains([]string{"arp", "nd", "group"}, f.Kind)
}

// discountsIncidents reports whether the views for people leave incidental divergences out of their
// ranking.
func (s *Summary) discountsIncidents() bool {
	serving := s.Total.Count - s.Total.incidents
	return s.Total.incidents > 0 && float64(serving) >= leastServingShare*float64(s.Total.Count)
}

// weigh returns the part of a cost that counts while the VM serves, in milliseconds.
func (s *Summary) weigh(c *Cost) float64 {
	if s.discountsIncidents() {
		return c.servingMS
	}
	return c.lostMS()
}

// rankForPeople returns the summary with its causes in the order of weigh. JSON has them by their
// whole cost.
func (s *Summary) rankForPeople() *Summary {
	ranked := *s
	ranked.Causes = slices.Clone(s.Causes)
	slices.SortStableFunc(ranked.Causes, func(a, b CauseCost) int { return cmp.Compare(s.weigh(&b.Cost), s.weigh(&a.Cost)) })
	return &ranked
}

// explainRanking says why a more costly cause can come later, or "" if none does.
func (s *Summary) explainRanking() string {
	if slices.IsSortedFunc(s.Causes, func(a, b CauseCost) int { return cmp.Compare(b.Cost.lostMS(), a.Cost.lostMS()) }) {
		return ""
	}
	return fmt.Sprintf("The order leaves out the cost of %d divergences, which are likely of a start, of ssh or of the network's upkeep.", s.Total.incidents)
}
