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

const (
	fetchLimit = 30 * time.Second
	maxAnswer  = 8 * maxEntries * maxText // JSON may need six bytes for one
)

// fetchEntries gets all entries of another host from its API for hosts.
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
