package roster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"colod/coordinator/api"
	"colod/coordinator/site"
	"colod/coordinator/witness/registry"
)

// This file has the requests that the roster sends to the API of other hosts. Package server
// answers them.
//
// "Description" has two meanings here. The site's description is the data that all hosts share. A
// VM's description (registry.Spec) is its configuration. A host fetches that when it is asked for
// the secondary of a VM that does not list it (spare.go).

// sendExchange sends the site's description to another host, and returns that host's answer.
func (r *Roster) sendExchange(ctx context.Context, host string, q site.Exchange) (answer site.Exchanged, err error) {
	text, err := json.Marshal(q)
	if err != nil {
		return answer, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod/v1/site/exchange", bytes.NewReader(text))
	if err != nil {
		return answer, err
	}
	resp, err := r.peers.API(host).RoundTrip(request)
	if err != nil {
		return answer, err
	}
	defer resp.Body.Close()
	dec := json.NewDecoder(io.LimitReader(resp.Body, site.MaxSize))
	if resp.StatusCode != http.StatusOK {
		refusal := api.Error{Error: resp.Status}
		_ = dec.Decode(&refusal) // the status is enough
		return answer, errors.New(refusal.Error)
	}
	return answer, dec.Decode(&answer)
}

// maxDescription is the most bytes that are read of another host's description of a VM.
const maxDescription = 1 << 20

// fetchSpec fetches a VM's description from the host that asks for a secondary.
func (r *Roster) fetchSpec(ctx context.Context, host, vm string) (spec registry.Spec, err error) {
	if r.peers.Peer(host) == nil {
		return spec, fmt.Errorf("host %s is not connected", host)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+vm+"/description", nil)
	if err != nil {
		return spec, err
	}
	resp, err := r.peers.API(host).RoundTrip(request)
	if err != nil {
		return spec, fmt.Errorf("ask host %s for the description of VM %s: %w", host, vm, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxDescription))
	if err == nil && resp.StatusCode == http.StatusOK {
		err = json.Unmarshal(b, &spec)
	}
	if err != nil || resp.StatusCode != http.StatusOK || spec.VM != vm {
		return registry.Spec{}, fmt.Errorf("host %s has no description of VM %s: %s, %v", host, vm, resp.Status, err)
	}
	return spec, nil
}
