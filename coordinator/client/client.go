// Package client queries and restarts the colod service of this host.
package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/internal/exitcode"
)

// AnswerTimeout bounds a request that a healthy daemon answers at once. It outlasts a stall for
// which the client waits, because long commands make such requests too. Tests change it.
var AnswerTimeout = api.SilenceLimit + 5*time.Second

// Socket is the path of the daemon's API socket.
type Socket string

// NewClient returns a client with new connections, so that none of them dates from before a restart
// of the daemon.
func (s Socket) NewClient() *api.Client { return api.NewClient(string(s)) }

// FetchStatus returns the status of the host and of all its VMs.
func (s Socket) FetchStatus(ctx context.Context) (*api.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	st, err := s.NewClient().Status(ctx)
	if err != nil {
		return nil, ExplainTimeout(err)
	}
	return st, nil
}

// FetchVMStatus returns the status of the host with only the named VM, which the host must have.
func (s Socket) FetchVMStatus(ctx context.Context, name string) (*api.NodeStatus, error) {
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

// UnknownVMError says that neither this host nor any host that it reaches has a VM.
type UnknownVMError struct {
	error
	isCertain bool // all hosts of the site have answered
}

// IsDeleted reports whether an error of FindVMStatus proves that the site does not have the VM.
func IsDeleted(err error) bool {
	var unknown UnknownVMError
	return errors.As(err, &unknown) && unknown.isCertain
}

// FindVMStatus is FetchVMStatus for any VM of the site. If this host does not have the VM, the
// VM's status comes from another host, which its field Node names.
func (s Socket) FindVMStatus(ctx context.Context, name string) (*api.NodeStatus, error) {
	st, err := s.FetchStatus(ctx)
	if err != nil {
		return nil, err
	}
	if st.Pairs = slices.DeleteFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair != name }); len(st.Pairs) > 0 {
		return st, nil
	}
	site, err := s.FetchOverview(ctx)
	if err != nil {
		return nil, err
	}
	switch at := slices.IndexFunc(site.Guests, func(g api.OverviewGuest) bool { return g.Status.Pair == name }); {
	case at < 0:
		isAnySilent := slices.ContainsFunc(site.Hosts, func(h api.OverviewHost) bool { return h.Problem != "" })
		return nil, UnknownVMError{error: fmt.Errorf("host %s has no VM %q", st.Node, name), isCertain: !isAnySilent}
	case site.Guests[at].Machine == nil: // only the witness knows of the VM
		return nil, UnknownVMError{error: fmt.Errorf("host %s reaches no host of VM %s; see colod status", st.Node, name)}
	default:
		st.Pairs = append(st.Pairs, site.Guests[at].Status)
		return st, nil
	}
}

// FetchOverview returns all VMs, all hosts and the witness, each with its verdict.
func (s Socket) FetchOverview(ctx context.Context) (*api.Overview, error) {
	site := new(api.Overview)
	if err := s.fetch(ctx, "/v1/overview", site); err != nil {
		return nil, err
	}
	return site, nil
}

// FetchDetails returns what a host keeps about a VM. The daemon asks that host.
func (s Socket) FetchDetails(ctx context.Context, vm, host string) (*api.GuestDetails, error) {
	d := new(api.GuestDetails)
	return d, s.fetch(ctx, "/v1/overview/"+url.PathEscape(vm)+"/details?node="+url.QueryEscape(host), d)
}

// FetchSeries returns the measured points of a VM on a host, beginning behind the point whose ID is
// after.
func (s Socket) FetchSeries(ctx context.Context, vm, host string, after uint64) (*api.SeriesAnswer, error) {
	a := new(api.SeriesAnswer)
	return a, s.fetch(ctx, fmt.Sprintf("/v1/overview/%s/series?node=%s&after=%d", url.PathEscape(vm), url.QueryEscape(host), after), a)
}

func (s Socket) fetch(ctx context.Context, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	resp, err := s.NewClient().Open(ctx, http.MethodGet, path, nil)
	if err == nil {
		defer resp.Body.Close()
		err = json.NewDecoder(resp.Body).Decode(answer)
	}
	return ExplainTimeout(err)
}

// FetchCluster returns the hosts and VMs of the whole site.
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

// ExplainTimeout is [MarkUnreachable] for a request that a healthy daemon answers at once. A
// timeout of such a request means that the daemon hangs.
func ExplainTimeout(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("colod accepts connections, but does not answer: see systemctl status colod")
		return &exitcode.Error{Code: exitcode.Unreachable, Err: err}
	}
	return MarkUnreachable(err)
}

// DescribeContact returns the text for [api.WithContactNotice].
func DescribeContact(isLost bool) string {
	if isLost {
		return "lost contact with colod; still waiting"
	}
	return "contact with colod is back"
}
