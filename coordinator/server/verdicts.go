package server

import (
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health"
	"colod/coordinator/health/alerts"
	"colod/coordinator/host/statedir"
)

// A verdict is the summary of a VM's health in its status. It depends on what all of the VM's hosts
// know, so this file merges their shares of the overview (overview.go) for each status.

// Scripts and cluster managers poll the status. So its verdicts use shares that are cached for
// shareAge, wait at most shareWait for a new one, and never ask the witness.
const (
	shareAge  = time.Second
	shareWait = time.Second
)

// shareStatus returns the part of this host's share that follows from its status. makeShare adds
// the rest.
func (s *Server) shareStatus(st *api.NodeStatus) api.Overview {
	var trends []alerts.Finding
	if t := s.trends.Load(); t != nil {
		trends = *t
	}
	share := health.MakeShare(time.Now(), st, s.LastSnapshot(), trends)
	// A host whose state cannot be read counts as not drained.
	if state, _ := statedir.ReadDrain(s.cfg.StateDir); state.Drained {
		health.MarkDrained(&share.Hosts[0])
	}
	health.MarkUncarried(&share.Hosts[0], s.roster.ListUncarried())
	return share
}

// Judge returns the status of this host with the verdicts of its VMs.
func (s *Server) Judge() api.NodeStatus { return s.judgeStatus(s.daemon.Status()) }

// judgeStatus adds each VM's verdict to a status of this host.
func (s *Server) judgeStatus(st api.NodeStatus) api.NodeStatus {
	if len(st.Pairs) == 0 {
		return st
	}
	own := s.shareStatus(&st)
	shares := collectShares(listOtherHosts(&own, &api.Cluster{}), s.recallShare)
	for _, g := range health.MergeShares(time.Now(), append([]api.Overview{own}, shares...), &api.Cluster{}).Guests {
		for i := range st.Pairs {
			if st.Pairs[i].Pair == g.Status.Pair {
				st.Pairs[i].Verdict = g.Status.Verdict
			}
		}
	}
	return st
}

// recallShare is fetchShare with a cache. A cached share counts only while its host is connected.
func (s *Server) recallShare(host string) api.Overview {
	type dated struct {
		api.Overview
		at time.Time
	}
	isUp := s.peers.Connected(host)
	if isUp {
		c, _ := s.cache.shares.LoadOrStore(host, new(cached[dated]))
		share := c.(*cached[dated]).getWithin(shareAge, shareAge, shareWait, func() dated { return dated{s.fetchShare(s.ctx, host), time.Now()} })
		// The cache returns an old share if the host is slow. Such a share counts as no answer.
		if time.Since(share.at) <= 2*shareAge+shareWait && share.Hosts[0].Up {
			return share.Overview
		}
	}
	return api.Overview{Hosts: []api.OverviewHost{{Name: host, Up: isUp, Problem: "host " + host + " does not answer"}}}
}
