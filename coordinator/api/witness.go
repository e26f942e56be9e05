package api

import (
	"context"
	"net/http"
)

// This file has the API of colod witness accept, with which the hosts change to a new witness after
// the old one was lost, or to a new address of their witness. Each witness has an identity, and a
// host uses only the witness whose identity it has stored.

// WitnessRequest asks all hosts to accept as their witness the etcd that now answers at their
// configured endpoints.
type WitnessRequest struct {
	// Continue even if hosts do not answer, or if ownership records contradict each other.
	Force bool `json:"force,omitempty"`
	// The witness's new address, if the address has changed.
	Endpoint string `json:"endpoint,omitempty"`
}

// WitnessAnswer is the result of a WitnessRequest.
type WitnessAnswer struct {
	Identity string   `json:"identity"` // identity of the etcd that the hosts use now
	Moved    []string `json:"moved"`    // hosts that used another etcd before
	Pairs    []string `json:"pairs"`    // VMs for which the witness has an ownership record
	Missing  []string `json:"missing"`  // hosts that could not be asked
}

// AcceptWitness makes all hosts use a new, empty etcd as their witness, and fills it with the
// ownership records that they know.
func (c *Client) AcceptWitness(ctx context.Context, req WitnessRequest) (*WitnessAnswer, error) {
	a := new(WitnessAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/witness/accept", req, a)
}
