package events

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"colod/coordinator/health/timeline"
)

// The timeline is the list that colod events shows, and each host has a copy of it. A host that has
// missed entries fetches another host's whole copy here, and shared.go merges the two.

const (
	fetchLimit = 30 * time.Second
	maxAnswer  = 8 * maxEntries * maxText // JSON may need six bytes for one
)

// fetchEntries gets another host's copy of the timeline from the API that hosts offer each other.
func fetchEntries(ctx context.Context, host http.RoundTripper) (list timeline.List, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchLimit)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod"+timeline.Route, nil)
	if err != nil {
		return list, err
	}
	resp, err := host.RoundTrip(r)
	if err != nil {
		return list, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return list, fmt.Errorf("the host answered %s", resp.Status)
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&list)
	return list, err
}
