package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/guest"
	"colod/coordinator/internal/carry"
	"colod/coordinator/pair"
	"colod/coordinator/registry"
	"colod/internal/site/preflight"
)

// description is what a node answers that gives others the description of a pair.
const description = "description"

// maxDescription bounds what is read of an answer.
const maxDescription = 1 << 20

// describe gives another node the description of a pair that runs here. It holds no secrets.
func (s *Server) describe(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	spec, err := s.makeSpec(d)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	reply(w, http.StatusOK, spec)
}

func (s *Server) makeSpec(d *driver.Driver) (registry.Spec, error) {
	text, err := config.EncodePair(d.Config())
	return registry.Spec{Pair: d.Name(), Node: s.cfg.Node, Config: text, Updated: time.Now(), SpareBridge: s.cfg.Spare.Bridge}, err
}

// serveDemand tells another host what a copy of the VM would need there.
func (s *Server) serveDemand(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	spec, err := s.makeSpec(d)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	p, record := d.Config(), d.LastRecord()
	reply(w, http.StatusOK, carry.Demand{
		Spec: spec, Needs: driver.ReadNeeds(d), CDs: guest.CDROMSizes(p), Data: preflight.MeasureData(p, s.cfg.StateDir),
		IsPrimary: record.Speaker == s.cfg.Node, IsDeleted: pair.IsDeleted(record),
	})
}

// Described asks the node whose guest needs a copy for the pair's description: etcd has one too, but others may write there. Only that of
// a node whose release does not answer is taken from there.
func (s *Server) Described(ctx context.Context, node, pair string) (spec registry.Spec, err error) {
	peer := s.node.Peer(node)
	if peer == nil {
		return spec, fmt.Errorf("host %s is not connected", node)
	}
	if !slices.Contains(peer.Answers, description) {
		return s.node.Registry().Spec(ctx, pair)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+pair+"/description", nil)
	if err != nil {
		return spec, err
	}
	resp, err := s.toNode(node).RoundTrip(r)
	if err != nil {
		return spec, fmt.Errorf("ask host %s for the description of VM %s: %w", node, pair, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxDescription))
	if err == nil && resp.StatusCode == http.StatusOK {
		err = json.Unmarshal(b, &spec)
	}
	if err != nil || resp.StatusCode != http.StatusOK || spec.Pair != pair {
		return registry.Spec{}, fmt.Errorf("host %s has no description of VM %s: %s, %v", node, pair, resp.Status, err)
	}
	return spec, nil
}
