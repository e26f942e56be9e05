package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"colod/coordinator/pair"
	"colod/internal/util/jsonl"
)

// ErrUnreachable says that no daemon answers on the socket.
var ErrUnreachable = errors.New("cannot connect to colod")

// Client sends requests to a daemon over its API socket. If the daemon is silent for
// [SilenceLimit], each request and stream but HandOver ends with [ErrLostContact].
type Client struct {
	socket string
	http   *http.Client
}

// NewClient makes a client; nothing is connected yet.
func NewClient(socket string) *Client { return newClient(socket, SilenceLimit) }

func newClient(socket string, silenceLimit time.Duration) *Client {
	return &Client{socket: socket, http: &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialWatched(ctx, socket, silenceLimit)
		},
	}}}
}

// Status returns the status of the host and its VMs.
func (c *Client) Status(ctx context.Context) (*NodeStatus, error) {
	st := new(NodeStatus)
	return st, c.do(ctx, http.MethodGet, "/v1/status", nil, st)
}

// Ask requests an operation on a VM and waits for its outcome. grace is for OpStop: how long the VM
// may take to shut down before it is killed. If grace is negative, the VM's own setting applies, and
// the VM is not killed.
func (c *Client) Ask(ctx context.Context, name string, op pair.Op, grace time.Duration) (*PairStatus, error) {
	var req OpRequest
	if grace >= 0 {
		req.Grace = grace.String()
	}
	return c.Do(ctx, name, op, req)
}

// Do requests an operation on a VM and waits for its outcome.
func (c *Client) Do(ctx context.Context, name string, op pair.Op, req OpRequest) (*PairStatus, error) {
	st := new(PairStatus)
	return st, c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(name)+"/"+string(op), req, st)
}

// Maintenance turns maintenance on or off for all VMs of the host. Maintenance suspends automatic
// actions, such as takeovers.
func (c *Client) Maintenance(ctx context.Context, on bool, why string) (*NodeStatus, error) {
	st := new(NodeStatus)
	return st, c.do(ctx, http.MethodPost, "/v1/maintenance", OpRequest{On: on, Why: why}, st)
}

// Cluster returns what the host knows of all hosts and VMs.
func (c *Client) Cluster(ctx context.Context) (*Cluster, error) {
	cl := new(Cluster)
	return cl, c.do(ctx, http.MethodGet, "/v1/cluster", nil, cl)
}

// ForgetNode removes a host from the registry.
func (c *Client) ForgetNode(ctx context.Context, name string) (*Cluster, error) {
	cl := new(Cluster)
	return cl, c.do(ctx, http.MethodDelete, "/v1/nodes/"+url.PathEscape(name), nil, cl)
}

// Audit returns the last entries of the audit log. If name is not "", it returns only those of that
// VM.
func (c *Client) Audit(ctx context.Context, limit int, name string) ([]AuditEntry, error) {
	var all []AuditEntry
	q := url.Values{"limit": {strconv.Itoa(limit)}, "pair": {name}}
	return all, c.do(ctx, http.MethodGet, "/v1/audit?"+q.Encode(), nil, &all)
}

// Stop asks the daemon to stop.
func (c *Client) Stop(ctx context.Context, withVMs bool) error {
	return c.do(ctx, http.MethodPost, "/v1/stop", map[string]any{"with_guests": withVMs}, nil)
}

// HandOver asks the daemon to prepare for the shutdown of its host, and waits until the daemon is
// prepared. It also waits for a daemon that is silent, because the shutdown would end the VMs of
// one that is only stalled.
func (c *Client) HandOver(ctx context.Context, within time.Duration) (*NodeStatus, error) {
	patient := newClient(c.socket, math.MaxInt64)
	st := new(NodeStatus)
	return st, patient.do(ctx, http.MethodPost, "/v1/handover", HandoverRequest{Within: within.String()}, st)
}

// Events calls fn for each recent event and for all that follow, until ctx
// ends, fn returns an error or the daemon stops.
func (c *Client) Events(ctx context.Context, fn func(Event) error) error {
	return c.Select(ctx, EventQuery{Routine: true}, fn)
}

// stream gets an answer with one JSON record per line, and calls fn for each record. It stops when
// fn returns an error, ctx ends or the answer ends. most is the limit of a line in bytes, and what
// names the records in errors.
func stream[T any](ctx context.Context, c *Client, path string, most int, what string, fn func(T) error) error {
	resp, err := c.Open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for v, err := range jsonl.Read[T](resp.Body, most) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", what, err)
		}
		if err := fn(v); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Open sends a request with req as its JSON body, unless req is nil. The caller must close the body
// of the response. A refusal by the daemon is returned as an error.
func (c *Client) Open(ctx context.Context, method, path string, req any) (*http.Response, error) {
	var rd io.Reader
	if req != nil {
		b, err := json.Marshal(req)
		if err != nil {
			return nil, err
		}
		rd = bytes.NewReader(b)
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://colod"+path, rd)
	if err != nil {
		return nil, err
	}
	return c.send(r)
}

// send sends a request. It turns an HTTP status of 400 or above into an error.
func (c *Client) send(r *http.Request) (*http.Response, error) {
	for _, name := range strings.Split(r.URL.EscapedPath(), "/")[1:] {
		// The server would redirect to another route.
		if name == "." || name == ".." || name == "" && r.URL.Path != "/" {
			return nil, fmt.Errorf("%q is not a valid name", name)
		}
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, c.unreachable(r, err)
	}
	if resp.StatusCode >= 400 {
		defer resp.Body.Close()
		return nil, refusal(resp)
	}
	return resp, nil
}

// unreachable explains why a request had no answer.
func (c *Client) unreachable(r *http.Request, err error) error {
	switch isLost := errors.Is(err, ErrLostContact); {
	case r.Context().Err() != nil:
		return r.Context().Err()
	case isLost && r.Method == http.MethodGet:
		return ErrLostContact
	case isLost:
		return errOutcomeUnknown
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		todo := "is the service running? See systemctl status colod"
		if errors.Is(op.Err, fs.ErrPermission) {
			todo = "run this command as root"
		}
		return fmt.Errorf("%w at %s: %w; %s", ErrUnreachable, c.socket, op.Err, todo)
	}
	return fmt.Errorf("%w at %s: %w", ErrUnreachable, c.socket, err)
}

// FormatUnknownRoute returns the API's error for a route that the daemon does not have. The client
// recognises an older daemon by this text, so the text may not change.
func FormatUnknownRoute(method, path string) string { return "there is no " + method + " " + path }

// refusal returns the error that a refusing answer carries, with its code.
func refusal(resp *http.Response) error {
	var e Error
	b, _ := io.ReadAll(io.LimitReader(resp.Body, MaxBody))
	if json.Unmarshal(b, &e) != nil || e.Error == "" {
		e.Error = fmt.Sprintf("colod answered %s", resp.Status)
	}
	if r := resp.Request; r != nil && resp.StatusCode == http.StatusNotFound && e.Error == FormatUnknownRoute(r.Method, r.URL.Path) {
		e.Error = "the running colod is older than this command and does not know it; restart the service (systemctl restart colod; VMs keep running)"
	}
	if resp.StatusCode == http.StatusServiceUnavailable {
		e.Code = cmp.Or(e.Code, CodeTemporary)
	}
	return WithCode(e.Code, errors.New(e.Error))
}

func (c *Client) do(ctx context.Context, method, path string, req, answer any) error {
	resp, err := c.Open(ctx, method, path, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if answer == nil {
		return nil
	}
	if err := json.NewDecoder(resp.Body).Decode(answer); err != nil {
		return fmt.Errorf("read colod's answer: %w", err)
	}
	return nil
}

// MaxBody bounds a request's body.
const MaxBody = 64 << 10

// Error is the body of an answer that reports a failure.
type Error struct {
	Error string `json:"error"`
	// Kind of the error, for programs: temporary or no_disks in some refusals of a backup, or
	// wrong_change for a mistake in a SiteChange.
	Code string `json:"code,omitempty"`
}
