package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"colod/internal/util/history"
)

// This file has the Client's methods for a VM's events, measurements and checkpoints, and for colod
// adopt and colod release. An event is one change of a VM's state. The function stream (client.go)
// reads an answer that has one JSON value per line.

// Select calls fn for each event that q selects, until ctx ends, fn returns an error or the daemon
// stops. With q.NoFollow, it also ends after the last existing event.
func (c *Client) Select(ctx context.Context, q EventQuery, fn func(Event) error) error {
	return stream(ctx, c, "/v1/events?"+q.values().Encode(), 2*history.MaxLine, "events", fn)
}

// values returns the query as URL parameters, which the server's parseEventQuery reads.
func (q EventQuery) values() url.Values {
	v := url.Values{"follow": {strconv.FormatBool(!q.NoFollow)}, "routine": {strconv.FormatBool(q.Routine)}}
	switch {
	case q.All:
		v.Set("since", "all")
	case !q.Since.IsZero():
		v.Set("since", q.Since.Format(time.RFC3339Nano))
	}
	if q.Pair != "" {
		v.Set("pair", q.Pair)
	}
	return v
}

// Series returns a VM's recent measurements: the points whose ID is above after.
func (c *Client) Series(ctx context.Context, vm string, after uint64) (*SeriesAnswer, error) {
	a := new(SeriesAnswer)
	return a, c.do(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(vm)+"/series?after="+strconv.FormatUint(after, 10), nil, a)
}

// Checkpoints calls fn for each of a VM's checkpoints, oldest first. An empty since selects those
// in memory (the last 1024). Otherwise since selects among the stored checkpoints, and is a
// duration, a time, or "all".
func (c *Client) Checkpoints(ctx context.Context, vm, since string, fn func(CheckpointRecord) error) error {
	path := "/v1/pairs/" + url.PathEscape(vm) + "/checkpoints"
	if since != "" {
		path += "?since=" + url.QueryEscape(since)
	}
	return stream(ctx, c, path, history.MaxLine, "checkpoints", fn)
}

// Adopt asks colod to manage a running QEMU, or only to check whether that QEMU fits the VM's
// configuration.
func (c *Client) Adopt(ctx context.Context, vm string, req AdoptRequest) (*AdoptAnswer, error) {
	a := new(AdoptAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/adopt", req, a)
}

// Release asks colod to stop managing a VM, and to leave its QEMU running.
func (c *Client) Release(ctx context.Context, vm string, req ReleaseRequest) (*PairStatus, error) {
	st := new(PairStatus)
	return st, c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/release", req, st)
}
