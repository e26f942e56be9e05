// Package daemon queries and restarts the colod service of this host.
package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/internal/admin/exitcode"
)

// AnswerTimeout bounds a request that a healthy daemon answers at once. Tests change it.
var AnswerTimeout = 10 * time.Second

// Socket is the path of the daemon's API socket.
type Socket string

// NewClient returns a client with connections of its own, so none is from before a restart.
func (s Socket) NewClient() *api.Client { return api.NewClient(string(s)) }

// FetchStatus returns the status of the node and all its pairs.
func (s Socket) FetchStatus(ctx context.Context) (*api.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	st, err := s.NewClient().Status(ctx)
	if err != nil {
		return nil, ExplainTimeout(err)
	}
	return st, nil
}

// FetchPairStatus returns the status of the node with only the named pair, which must exist.
func (s Socket) FetchPairStatus(ctx context.Context, name string) (*api.NodeStatus, error) {
	st, err := s.FetchStatus(ctx)
	if err != nil {
		return nil, err
	}
	st.Pairs = slices.DeleteFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair != name })
	if len(st.Pairs) == 0 {
		return nil, fmt.Errorf("host %s has no VM %q", st.Node, name)
	}
	return st, nil
}

// FetchCluster returns the nodes and pairs of the whole cluster.
func (s Socket) FetchCluster(ctx context.Context) (*api.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	cl, err := s.NewClient().Cluster(ctx)
	if err != nil {
		return nil, ExplainTimeout(err)
	}
	return cl, nil
}

// Call sends a request that a healthy daemon answers at once, and decodes its JSON into answer.
func (s Socket) Call(ctx context.Context, method, path string, request, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	resp, err := s.NewClient().Open(ctx, method, path, request)
	if err != nil {
		return ExplainTimeout(err)
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(answer)
}

// MarkUnreachable adds the exit code to the error of a client that could not connect. It returns
// any other error unchanged.
func MarkUnreachable(err error) error {
	if errors.Is(err, api.ErrUnreachable) {
		return &exitcode.Error{Code: exitcode.Unreachable, Err: err}
	}
	return err
}

// ExplainTimeout is [MarkUnreachable] for a request that a healthy daemon answers at once. There a
// timeout means that the daemon hangs.
func ExplainTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("colod accepts connections, but does not answer: see systemctl status colod")
		return &exitcode.Error{Code: exitcode.Unreachable, Err: err}
	}
	return MarkUnreachable(err)
}
