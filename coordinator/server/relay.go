package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
)

// A host that does not have a VM relays each request about it to a host that does. The receiving
// host refuses the request unless the relaying host has a part in the VM (Driver.HasPart): the VM
// lists it, or it has or is getting a copy. Otherwise the receiver treats the request like a
// client's, so it may still pass it on to the primary's host (primary.go).

const (
	relayPrefix = "/v1/relay"
	vmPattern   = "/v1/pairs/{name}"
)

// relayedBy is the context's key for the name of the host that has relayed a request.
type relayedBy struct{}

// findRelay returns the host that has relayed a request, or "".
func findRelay(r *http.Request) string {
	host, _ := r.Context().Value(relayedBy{}).(string)
	return host
}

// refuseStranger refuses the request of a host that has no part in a VM.
func (s *Server) refuseStranger(w http.ResponseWriter, host string, d *driver.Driver) {
	refuse(w, http.StatusForbidden, fmt.Sprintf("host %s is not a host of VM %s: run the command on host %s, or first run colod host add %[1]s",
		host, d.Name(), s.cfg.Node))
}

// addRelay wraps the handler of a route about a VM, so that the request is relayed if this host
// does not have that VM. It returns the handlers of other routes unchanged.
func (s *Server) addRelay(pattern string, here http.HandlerFunc) http.HandlerFunc {
	// noteRoute names a VM too, but must be answered by the host that was asked.
	if _, path, _ := strings.Cut(pattern, " "); !strings.HasPrefix(path, vmPattern) || pattern == noteRoute {
		return here
	}
	return func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		if findRelay(r) != "" || s.hasVM(name) {
			here(w, r)
			return
		}
		switch host := s.findHostOf(r.Context(), name); {
		case host != "":
			s.relay(w, r, host)
		case s.isOnLostHost(name):
			refuse(w, http.StatusServiceUnavailable, fmt.Sprintf("host %s reaches no host of VM %s; see colod status", s.cfg.Node, name))
		default:
			here(w, r)
		}
	}
}

// hasVM reports whether this host has an entry of the VM, with or without a driver.
func (s *Server) hasVM(name string) bool {
	if s.roster.Driver(name) != nil {
		return true
	}
	_, hasEntry := s.daemon.VMStatus(name)
	return hasEntry
}

// findHostFor returns the host to which a checkpoint or a failover must be relayed, if this host
// has the VM's entry but only other hosts run it. Otherwise it returns "". The pair machine itself
// passes the other operations on.
func (s *Server) findHostFor(r *http.Request, op pair.Op) string {
	record, isElsewhere := s.findRecordOfOthers(r)
	switch {
	case !isElsewhere:
		return ""
	case op == pair.OpFailover && record.Secondary != "" && !s.peers.Connected(record.Primary):
		// In maintenance, the secondary does not take over until it gets this request.
		return record.Secondary
	case op == pair.OpCheckpoint, op == pair.OpFailover:
		return record.Primary
	}
	return ""
}

// findRecordOfOthers returns the ownership record of a request's VM. It reports whether only other
// hosts run that VM, and the request may be relayed to them.
func (s *Server) findRecordOfOthers(r *http.Request) (witness.Record, bool) {
	d := s.roster.Driver(r.PathValue("name"))
	if d == nil || findRelay(r) != "" || d.Role() != pair.NoRole {
		return witness.Record{}, false
	}
	record := d.LastRecord()
	runsElsewhere := record.Exists() && !record.Ended && record.Secondary != s.cfg.Node && record.Primary != s.cfg.Node
	return record, runsElsewhere
}

// relay forwards a request to the same path below relayPrefix on another host.
func (s *Server) relay(w http.ResponseWriter, r *http.Request, host string) {
	name := r.PathValue("name")
	out := r.Clone(r.Context())
	out.URL.Path, out.URL.RawPath = relayPrefix+r.URL.Path, relayPrefix+r.URL.EscapedPath()
	s.forward(w, out, host, func() bool { return true }, nil, func(err error) string {
		return fmt.Sprintf("VM %s is on host %s, which does not answer: %v", name, host, err)
	})
}

// serveRelayed answers a request that another host has relayed, with the routes for clients. It
// clears fromHost so that the request can still be passed on, and sets relayedBy so that it is not
// relayed again.
func (s *Server) serveRelayed(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	from, _ := r.Context().Value(fromHost{}).(string)
	if !d.HasPart(from) {
		s.refuseStranger(w, from, d)
		return
	}
	ctx := context.WithValue(context.WithValue(r.Context(), fromHost{}, nil), relayedBy{}, from)
	http.StripPrefix(relayPrefix, s.routes).ServeHTTP(w, r.WithContext(ctx))
}

// checkAskedHere refuses a relayed request whose meaning depends on the host where it is made.
func (s *Server) checkAskedHere(r *http.Request, what string) error {
	if from := findRelay(r); from != "" {
		return fmt.Errorf("%s acts on the host where you run it, and host %s has no copy of VM %s: run it on a host that has one, such as host %s",
			what, from, r.PathValue("name"), s.cfg.Node)
	}
	return nil
}

// findHostOf returns the connected host that can best answer for a VM, or "".
func (s *Server) findHostOf(ctx context.Context, name string) string {
	own := api.Overview{Node: s.cfg.Node, Hosts: []api.OverviewHost{{Supervision: s.sup.Status()}}}
	others := listOtherHosts(&own, new(s.recallCluster()))
	// The cached shares may lack a VM that is new, or a host that is slow.
	for _, get := range []func(string) api.Overview{s.recallShare, func(host string) api.Overview { return s.fetchShare(ctx, host) }} {
		if host := chooseHost(collectShares(others, get), name); host != "" {
			return host
		}
	}
	return ""
}

// collectShares gets the shares of several hosts at once. A share is a host's overview of itself
// and its VMs, see overview.go.
func collectShares(hosts []string, get func(host string) api.Overview) []api.Overview {
	shares := make([]api.Overview, len(hosts))
	var wg sync.WaitGroup
	for i, host := range hosts {
		wg.Go(func() { shares[i] = get(host) })
	}
	wg.Wait()
	return shares
}

// chooseHost returns a host whose share has the VM, or "". It prefers the host that runs the VM or
// ran it last, and then a host that the VM lists. A spare comes last, because it may be about to
// forget the VM.
func chooseHost(shares []api.Overview, name string) (best string) {
	bestRank := -1
	for _, share := range shares {
		host := share.Hosts[0].Name
		for _, g := range share.Guests {
			rank := 0
			switch {
			case g.Status.Pair != name:
				continue
			case g.Primary == host:
				rank = 2
			case g.Machine != nil && slices.Contains(g.Machine.Nodes, host):
				rank = 1
			}
			if rank > bestRank {
				best, bestRank = host, rank
			}
		}
	}
	return best
}

// isOnLostHost reports whether the witness lists the VM on a host that is not connected.
func (s *Server) isOnLostHost(name string) bool {
	isLost := func(v registry.View) bool { return v.Node != s.cfg.Node && !s.peers.Connected(v.Node) }
	return slices.ContainsFunc(s.recallCluster().Pairs, func(p registry.Pair) bool {
		return p.Name == name && slices.ContainsFunc(p.Views, isLost)
	})
}
