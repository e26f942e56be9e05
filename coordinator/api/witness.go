package api

import (
	"context"
	"net/http"
)

// WitnessRequest asks that all nodes use the etcd which answers at their endpoints now.
type WitnessRequest struct {
	// Force continues without nodes that do not answer, and against records that contradict.
	Force bool `json:"force,omitempty"`
	// Endpoint is the witness's new address, if it has one.
	Endpoint string `json:"endpoint,omitempty"`
}

// WitnessAnswer is the result of a WitnessRequest.
type WitnessAnswer struct {
	Identity string   `json:"identity"` // of the etcd that the nodes use now
	Moved    []string `json:"moved"`    // nodes that used another one before
	Pairs    []string `json:"pairs"`    // those of which it has an ownership record
	Missing  []string `json:"missing"`  // nodes that could not be asked
}

// AcceptWitness makes all hosts use a new, empty etcd as their witness, and fills it with the
// ownership records that they know.
func (c *Client) AcceptWitness(ctx context.Context, req WitnessRequest) (*WitnessAnswer, error) {
	a := new(WitnessAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/witness/accept", req, a)
}
