package carry

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness/registry"
)

// This file finds out whether a host could run the secondary of a VM, before a failure makes that
// necessary. The VM's host says what the VM needs. The other host makes the check, because only it
// knows its own files and bridges.

// DemandRoute is where a host answers with the Demand of a VM.
const DemandRoute = "GET /v1/pairs/{name}/demand"

// maxAnswer bounds what is read of a Demand, in bytes.
const maxAnswer = 1 << 20

// Demand is what a request for a secondary would ask of a host now. It has none of the VM's data.
type Demand struct {
	Spec  registry.Spec   `json:"spec"`
	Needs placement.Needs `json:"needs"`
	CDs   []int64         `json:"cds"`  // sizes of the images
	Data  []int64         `json:"data"` // bytes that a copy of each disk takes
	// IsPrimary says that the answering host runs the VM, or ran it last.
	IsPrimary bool `json:"is_primary"`
	IsDeleted bool `json:"is_deleted"`
}

// FetchDemand asks another host for the Demand of a VM.
func FetchDemand(ctx context.Context, host http.RoundTripper, vm string) (*Demand, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+url.PathEscape(vm)+"/demand", nil)
	if err != nil {
		return nil, err
	}
	answer, err := host.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the host answers %s", answer.Status)
	}
	d := new(Demand)
	return d, json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(d)
}

// ListObstacles returns why this host could not run the secondary. p is the VM's configuration on
// this host, and own are this host's facts.
func (d *Demand) ListObstacles(p *config.Pair, own placement.Facts, stateDir string) []string {
	needs := d.Needs
	needs.Env, needs.File, needs.Listed = nil, "", nil // p has passed this host's rules
	if p.NodeOf(own.Name).Name != "" {
		needs.Listed = []string{own.Name}
	}
	all := placement.Check(needs, own)
	for _, problem := range preflight.CheckCopy(p, stateDir, d.CDs, d.Data) {
		all = append(all, problem.Error())
	}
	return all
}
