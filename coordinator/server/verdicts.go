package server

import (
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/internal/health"
	"colod/internal/health/alerts"
)

// Scripts and cluster managers poll the status, so its verdicts use the other hosts' shares of the
// last seconds, and never ask the witness.
const (
	shareAge  = time.Second
	shareWait = time.Second
)

// describeHost returns this host as the overview shows it, without its storage.
func (s *Server) describeHost(st *api.NodeStatus) api.OverviewHost {
	var trends []alerts.Finding
	if t := s.trends.Load(); t != nil {
		trends = *t
	}
	return api.OverviewHost{
		Name: st.Node, Up: true, Version: st.Version, Since: st.Since, Supervision: st.Supervision, Warnings: st.Warnings,
		Verdict: health.JudgeHost(time.Now(), st, s.LastSnapshot(), trends),
	}
}

// judgeStatus gives each VM in a status of this node its verdict.
func (s *Server) judgeStatus(st api.NodeStatus) api.NodeStatus {
	if len(st.Pairs) == 0 {
		return st
	}
	own := api.Overview{Node: st.Node, Hosts: []api.OverviewHost{s.describeHost(&st)}}
	for _, p := range st.Pairs {
		own.Guests = append(own.Guests, api.OverviewGuest{Status: p, Primary: p.Speaker})
	}
	others := listOtherNodes(&own, &api.Cluster{})
	shares := make([]api.Overview, len(others))
	var wg sync.WaitGroup
	for i, name := range others {
		wg.Go(func() { shares[i] = s.recallShare(name) })
	}
	wg.Wait()
	for _, g := range mergeShares(append([]api.Overview{own}, shares...), &api.Cluster{}).Guests {
		for i := range st.Pairs {
			if st.Pairs[i].Pair == g.Status.Pair {
				st.Pairs[i].Verdict = g.Status.Verdict
			}
		}
	}
	return st
}

// recallShare is fetchShare with a cache. A share counts only while its node is connected.
func (s *Server) recallShare(node string) api.Overview {
	type dated struct {
		api.Overview
		at time.Time
	}
	isUp := s.node.Connected(node)
	if isUp {
		c, _ := s.cache.shares.LoadOrStore(node, new(cached[dated]))
		share := c.(*cached[dated]).get(shareAge, shareWait, func() dated { return dated{s.fetchShare(s.ctx, node), time.Now()} })
		if time.Since(share.at) <= 3*shareAge+shareWait && share.Hosts[0].Up {
			return share.Overview
		}
	}
	return api.Overview{Hosts: []api.OverviewHost{{Name: node, Up: isUp, Problem: "host " + node + " does not answer"}}}
}
