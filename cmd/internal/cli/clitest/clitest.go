// Package clitest has sample answers of the daemon for tests of the commands.
package clitest

import (
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health"
)

// HostileText has control sequences of a terminal, as a name or a reason may at worst.
const HostileText = "\x1b[2J\x1b]0;owned\x07\u202egnp.exe\r\n\u009b31m\xff"

// NewVM returns the status of a protected VM on its primary.
func NewVM(name string) api.PairStatus {
	return api.PairStatus{
		Pair: name, Node: "a", State: "protected", Role: "speaker", Speaker: "a", Standby: "b", Generation: 4, Mode: "lockstep",
		Peer: api.Peer{Node: "b", Up: true, RTTUS: 180}, Reason: "protected by b", Since: time.Now().Add(-75 * time.Second),
		Checkpoints: api.Checkpoints{Count: 42, Reasons: map[string]uint64{"payload": 40, "timer": 2}, PauseMS: api.Quantiles{P50: 9.25, P99: 31.5}},
		Divergences: api.Divergences{Count: 40, ByReason: map[string]uint64{"payload": 30, "length": 5, "flags": 3, "silence-secondary": 1, "options": 1}},
		Released:    api.Released{Frames: 12345, Bytes: 20 << 20, Agreed: 12000, Covered: 300, Alone: 45},
		HoldUS:      api.Quantiles{P50: 210, P99: 4100},
	}
}

// NewStatus returns the status of a host with VMs of these names.
func NewStatus(names ...string) *api.NodeStatus {
	st := &api.NodeStatus{Node: "a", Version: "1.2.3", Since: time.Now().Add(-3 * time.Hour)}
	for _, n := range names {
		st.Pairs = append(st.Pairs, NewVM(n))
	}
	return st
}

// NewSite returns the overview of a host with this status, whose other hosts have nothing to add.
func NewSite(st *api.NodeStatus) *api.Overview {
	shares := []api.Overview{health.MakeShare(time.Now(), st, nil, nil)}
	for _, p := range health.ListPeers(st.Pairs) {
		shares = append(shares, api.Overview{Hosts: []api.OverviewHost{{Name: p.Node, Up: p.Up}}})
	}
	site := health.MergeShares(time.Now(), shares, &api.Cluster{})
	return &site
}

// NewPoints returns the first n points of a VM's series.
func NewPoints(n int) []api.Point {
	var pts []api.Point
	for i := range n {
		pts = append(pts, api.Point{
			ID: uint64(i + 1), Time: time.Now(), State: "protected", Role: "speaker", Frames: float64(i * 10), Bytes: float64(i * 15000),
			LinkOut: float64(i * 700), LinkIn: float64(i * 20), DelayP99: float64(100 + i), HoldP99: float64(90 + i), StopP50: 9, StopMax: float64(i % 20),
			Checkpoints: uint64(i % 3),
		})
	}
	return pts
}

// NewHostileStatus returns a status with [HostileText] in each text.
func NewHostileStatus() *api.NodeStatus {
	p := NewVM(HostileText)
	p.State, p.Role, p.Speaker, p.Standby, p.Reason, p.Mode, p.Peer.Node = HostileText, HostileText, HostileText, HostileText, HostileText, HostileText, HostileText
	p.Divergences.ByReason = map[string]uint64{HostileText: 1, "x" + HostileText: 2}
	p.Checkpoints.Reasons = map[string]uint64{HostileText: 1}
	p.Divergences.Last = &api.DivergenceInfo{Reason: HostileText, Flow: HostileText}
	return &api.NodeStatus{Node: HostileText, Version: HostileText, Pairs: []api.PairStatus{p}}
}
