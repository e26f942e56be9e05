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
	"colod/internal/site/health"
)

// The overview shows the whole site on any node. Each node is asked for its share, which holds none
// of a guest's data. So a node also gives it to nodes that have no part in its guests.

// overview is what a node answers that gives others its share.
const overview = "overview"

const (
	overviewAge   = 5 * time.Second // of what comes from the witness and from file systems
	overviewWait  = time.Second     // for the first of these
	overviewLimit = 5 * time.Second // for another node's answer; a pair that hangs takes 4 s
	maxOverview   = 16 << 20        // bytes of such an answer
)

// overviewCache holds the slow parts of the overview.
type overviewCache struct {
	cluster cached[api.Cluster]
	storage cached[[]api.FileSystem]
	shares  sync.Map // other node's name to *cached[api.Overview], for the verdicts in the status
	agents  sync.Map // pair's name to *cached[map[string][]netip.Addr]
}

func (s *Server) overviewRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	register("GET /v1/overview", s.serveOverview)
	register("GET /v1/overview/{name}/series", s.atNode(s.points))
	register("GET /v1/overview/{name}/details", s.atNode(s.serveOptionalDetails))
}

func isFromNode(r *http.Request) bool { return r.Context().Value(fromNode{}) != nil }

// atNode has the node answer that the parameter node names.
func (s *Server) atNode(here http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		node := cmp.Or(r.URL.Query().Get("node"), s.cfg.Node)
		if node == s.cfg.Node || isFromNode(r) {
			here(w, r)
			return
		}
		var answer json.RawMessage
		code, err := s.askNode(r.Context(), node, r.URL.RequestURI(), nil, &answer)
		if err != nil {
			refuse(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		reply(w, code, answer)
	}
}

// askNode reads another node's answer to a GET, or with a request to a POST. Its errors are sentences for the page.
func (s *Server) askNode(ctx context.Context, node, path string, request, answer any) (code int, err error) {
	peer := s.node.Peer(node)
	if peer == nil {
		return 0, fmt.Errorf("host %s cannot be reached from host %s", node, s.cfg.Node)
	}
	if !slices.Contains(peer.Answers, overview) {
		return 0, fmt.Errorf("host %s has an older colod (%s), which does not share its figures: upgrade colod there", node, peer.Colod)
	}
	ctx, cancel := context.WithTimeout(ctx, overviewLimit)
	defer cancel()
	go func() { // the page must not stall in the very seconds of a takeover
		defer cancel()
		for s.node.Connected(node) && ctx.Err() == nil && s.ctx.Err() == nil {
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
	resp, err := s.toNode(node).RoundTrip(r)
	if err == nil {
		defer resp.Body.Close()
		err = json.NewDecoder(io.LimitReader(resp.Body, maxOverview)).Decode(answer)
	}
	switch {
	case err == nil:
		return resp.StatusCode, nil
	case ctx.Err() != nil:
		return 0, fmt.Errorf("host %s does not answer", node)
	}
	return 0, fmt.Errorf("host %s does not answer: %w", node, err)
}

func (s *Server) serveOverview(w http.ResponseWriter, r *http.Request) {
	own := s.makeShare()
	if isFromNode(r) {
		reply(w, http.StatusOK, own)
		return
	}
	cluster := s.recallCluster()
	shares := collectShares(listOtherNodes(&own, &cluster), func(host string) api.Overview { return s.fetchShare(r.Context(), host) })
	reply(w, http.StatusOK, health.MergeShares(time.Now(), append([]api.Overview{own}, shares...), &cluster))
}

// recallCluster returns a recent answer of the witness, without the hosts that were removed since.
func (s *Server) recallCluster() api.Cluster {
	c := s.cache.cluster.get(overviewAge, overviewWait, func() api.Cluster { return s.node.Cluster(s.ctx) })
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n api.ClusterNode) bool { return n.Name != s.cfg.Node && s.node.IsCutOff(n.Name) })
	return c
}

// listOtherNodes names the nodes that the witness knows, and those that this node has links to.
func listOtherNodes(own *api.Overview, cluster *api.Cluster) []string {
	names := map[string]bool{}
	for _, n := range cluster.Nodes {
		names[n.Name] = true
	}
	for _, p := range own.Hosts[0].Supervision {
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

// fetchShare returns a share with exactly one host, which has a problem if the node did not answer.
func (s *Server) fetchShare(ctx context.Context, node string) (share api.Overview) {
	code, err := s.askNode(ctx, node, "/v1/overview", nil, &share)
	if err == nil && (code != http.StatusOK || len(share.Hosts) != 1 || share.Hosts[0].Name != node) {
		err = errors.New("the answer of host " + node + " cannot be read")
	}
	if err != nil {
		return api.Overview{Hosts: []api.OverviewHost{{Name: node, Up: s.node.Connected(node), Problem: err.Error()}}}
	}
	return share
}
