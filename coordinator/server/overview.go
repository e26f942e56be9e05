package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health"
)

// The overview shows the whole site on any host. Each host makes a share, which is the overview of
// itself and its own VMs (overview_share.go). The host that is asked fetches the other hosts'
// shares, and merges them. A share holds none of a VM's data, so a host also gives it to hosts that
// have no part in its VMs.

const (
	// overviewAge is how long the answers of the witness and of file systems are cached.
	overviewAge = 5 * time.Second
	// overviewWait is how long a request waits for such an answer if the cache has no recent one.
	overviewWait = time.Second
	// overviewLimit is the timeout for another host's response. That takes 4 s if a VM's driver
	// hangs there.
	overviewLimit = 5 * time.Second
	// maxOverview is the most bytes that are read of another host's response.
	maxOverview = 16 << 20
)

// overviewCache holds the slow parts of the overview.
type overviewCache struct {
	cluster cached[api.Cluster]
	storage cached[[]api.FileSystem]
	shares  sync.Map // another host's name to its cached share; see recallShare
	agents  sync.Map // a VM's name to *cached[map[string][]netip.Addr]
}

func (s *Server) overviewRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	register("GET /v1/overview", s.serveOverview)
	register("GET /v1/overview/{name}/series", s.atQueriedHost(s.points))
	register("GET /v1/overview/{name}/details", s.atQueriedHost(s.serveOptionalDetails))
}

// isFromHost reports whether another host has sent the request. A relayed request does not count:
// see serveRelayed.
func isFromHost(r *http.Request) bool { return r.Context().Value(fromHost{}) != nil }

// atQueriedHost returns a handler that gets the response from the host in the query parameter "node".
// Without that parameter, this host answers.
func (s *Server) atQueriedHost(here http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		host := cmp.Or(r.URL.Query().Get("node"), s.cfg.Node)
		if host == s.cfg.Node || isFromHost(r) {
			here(w, r)
			return
		}
		var answer json.RawMessage
		code, err := s.askHost(r.Context(), host, r.URL.RequestURI(), nil, &answer)
		if err != nil {
			refuse(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		reply(w, code, answer)
	}
}

// askHost sends a GET to another host, or a POST if request is not nil, and decodes the response
// into answer. Its errors are worded for the web page.
func (s *Server) askHost(ctx context.Context, host, path string, request, answer any) (code int, err error) {
	if s.peers.Peer(host) == nil {
		return 0, fmt.Errorf("host %s cannot be reached from host %s", host, s.cfg.Node)
	}
	ctx, cancel := context.WithTimeout(ctx, overviewLimit)
	defer cancel()
	// Give up as soon as the host is lost, so that the page does not stall during a takeover.
	go func() {
		defer cancel()
		for s.peers.Connected(host) && ctx.Err() == nil && s.ctx.Err() == nil {
			time.Sleep(lookEvery)
		}
	}()
	method, text := http.MethodGet, []byte(nil)
	if request != nil {
		method = http.MethodPost
		if text, err = json.Marshal(request); err != nil {
			return 0, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://colod"+path, bytes.NewReader(text))
	if err != nil {
		return 0, err
	}
	resp, err := s.peers.API(host).RoundTrip(r)
	if err == nil {
		defer resp.Body.Close()
		err = json.NewDecoder(io.LimitReader(resp.Body, maxOverview)).Decode(answer)
	}
	switch {
	case err == nil:
		return resp.StatusCode, nil
	case ctx.Err() != nil:
		return 0, fmt.Errorf("host %s does not answer", host)
	}
	return 0, fmt.Errorf("host %s does not answer: %w", host, err)
}

// serveOverview answers a client with the overview of the whole site, and another host with this
// host's share.
func (s *Server) serveOverview(w http.ResponseWriter, r *http.Request) {
	own := s.makeShare()
	if isFromHost(r) {
		reply(w, http.StatusOK, own)
		return
	}
	cluster := s.recallCluster()
	shares := collectShares(listOtherHosts(&own, &cluster), func(host string) api.Overview { return s.fetchShare(r.Context(), host) })
	reply(w, http.StatusOK, health.MergeShares(time.Now(), append([]api.Overview{own}, shares...), &cluster))
}

// recallCluster returns a recent answer of the witness, without the hosts that were removed since.
func (s *Server) recallCluster() api.Cluster {
	c := s.cache.cluster.get(overviewAge, overviewWait, func() api.Cluster { return s.daemon.Cluster(s.ctx) })
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n api.ClusterNode) bool { return n.Name != s.cfg.Node && s.peers.IsCutOff(n.Name) })
	return c
}

// listOtherHosts returns the names of the other hosts: those that the witness knows, those to which
// this host has links, and those of its VMs.
func listOtherHosts(own *api.Overview, cluster *api.Cluster) []string {
	names := map[string]bool{}
	for _, n := range cluster.Nodes {
		names[n.Name] = true
	}
	for _, p := range own.Hosts[0].Supervision {
		// The supervised part node/NAME is another host, and node/NAME/PATH a network path to it.
		if name, ok := strings.CutPrefix(p.Part, "node/"); ok && !strings.Contains(name, "/") {
			names[name] = true
		}
	}
	for i := range own.Guests {
		for _, p := range own.Guests[i].Status.Peers {
			names[p.Node] = true
		}
	}
	delete(names, own.Node)
	return slices.Sorted(maps.Keys(names))
}

// fetchShare asks another host for its share. The result always has exactly one entry in Hosts,
// whose Problem is set if the host did not answer.
func (s *Server) fetchShare(ctx context.Context, host string) (share api.Overview) {
	code, err := s.askHost(ctx, host, "/v1/overview", nil, &share)
	if err == nil && (code != http.StatusOK || len(share.Hosts) != 1 || share.Hosts[0].Name != host) {
		err = errors.New("the answer of host " + host + " cannot be read")
	}
	if err != nil {
		return api.Overview{Hosts: []api.OverviewHost{{Name: host, Up: s.peers.Connected(host), Problem: err.Error()}}}
	}
	return share
}
