package server

import (
	"fmt"
	"net/http"
	"strconv"

	"colod/coordinator/api"
	"colod/coordinator/health"
	"colod/coordinator/health/metrics"
	"colod/coordinator/pair"
)

// This file collects the figures for Prometheus and for the charts of the web page. A "snapshot"
// here is the metrics at one moment, and has nothing to do with disks.

// stateNames returns the names of all states of the pair machine.
func stateNames() []string {
	var names []string
	for s := pair.Idle; s.String() != "invalid"; s++ {
		names = append(names, s.String())
	}
	return names
}

// snapshot collects the metrics of this host, and of each VM in status that has a driver.
func (s *Server) snapshot(status api.NodeStatus) metrics.Snapshot {
	// EtcdExpires has the certificates of the witness, and EventsLost counts the events that could
	// not be stored.
	snap := metrics.Snapshot{Host: s.cfg.Node, Version: s.version, Since: api.Moment(s.since), CertExpires: s.id.Expires(), EtcdExpires: s.witness.CertificateEnds(), EventsLost: s.kept.Lost(),
		Supervision: s.sup.Sample()}
	snap.Parts, snap.TokenExpires = status.Supervision, s.listTokenEnds()
	var served []api.PairStatus
	for _, st := range status.Pairs {
		d := s.roster.Driver(st.Pair)
		if d == nil {
			continue
		}
		snap.VMs = append(snap.VMs, d.Sample(&st))
		served = append(served, st)
	}
	snap.Peers = health.ListPeers(served)
	return snap
}

// LastSnapshot returns the latest sample of the metrics, which is at most a second old, or nil
// before the first sample. The caller must not change it.
func (s *Server) LastSnapshot() *metrics.Snapshot { return s.latest.Load() }

// points answers with a VM's figures of the last 15 minutes, one point per second.
func (s *Server) points(w http.ResponseWriter, r *http.Request) {
	var after uint64
	if q := r.URL.Query().Get("after"); q != "" {
		n, err := strconv.ParseUint(q, 10, 64)
		if err != nil {
			refuse(w, http.StatusBadRequest, fmt.Sprintf("after %q is not the ID of a point", q))
			return
		}
		after = n
	}
	name := r.PathValue("name")
	pts, ok := s.series.After(name, after)
	if !ok {
		if s.roster.Driver(name) == nil {
			s.noVM(w, r)
			return
		}
		pts = []api.Point{} // colod has just started
	}
	reply(w, http.StatusOK, api.SeriesAnswer{Pair: name, EveryMS: sampleEvery.Milliseconds(), Points: pts})
}
