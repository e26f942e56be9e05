package etcd

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"colod/internal/util/bounded"
)

// This file chooses the etcd cluster that is this host's witness. An endpoint is one configured
// member of a cluster. A cluster's identity is etcd's own number of the cluster, together with a
// random token that the first host writes into it (identity.go).

// Each host decides once, at its first contact, which cluster is the witness: the cluster to which
// more than half of the configured endpoints belong. Hosts with the same list can therefore never
// settle on different clusters, whichever endpoints each of them reaches. From then on the identity
// is kept, and one endpoint of that cluster is enough.

// Identity returns the identity of the cluster. Both hosts of a VM must see the same identity.
func (a *Witness) Identity(ctx context.Context) (string, error) {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	id, err := a.pin(ctx)
	if err != nil {
		return "", named("read identity of etcd", false, err)
	}
	return id.String(), nil
}

// pin returns the identity of the cluster. At the first contact it chooses the cluster, and stores
// its identity. For that it asks all endpoints in rounds, until their answers decide, or cannot
// decide, or ctx ends.
func (a *Witness) pin(ctx context.Context) (identity, error) {
	if id := a.settled(); id.known() {
		return id, nil
	}
	if !a.begin() {
		return identity{}, errClosed
	}
	defer a.work.Done()
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	failures := make([]error, len(a.endpoints))
	for {
		s := a.survey(ctx)
		if id, ok := s.decided(); ok {
			id = a.settle(id)
			_ = a.keep() // if this fails, the part "identity" retries and reports why (see Parts)
			return id, nil
		}
		for i, err := range s.problems() {
			// A timeout, such as that of a request that ends with the operation, says less than the
			// endpoint's earlier error.
			if failures[i] == nil || !silent(err) {
				failures[i] = err
			}
			if final(err) {
				return identity{}, a.failure(failures, err)
			}
		}
		if s.divided() {
			return identity{}, a.failure(failures, nil)
		}
		// The majority's cluster is new. Give it a token, which the next round reads.
		if i := s.nameless(); i >= 0 {
			err := a.assignToken(ctx, a.endpoints[i])
			if err == nil {
				continue
			}
			if failures[i] = err; final(err) {
				return identity{}, a.failure(failures, err)
			}
		}
		if bounded.Sleep(ctx, hedgeMax) != nil {
			return identity{}, a.failure(failures, context.Cause(ctx))
		}
	}
}

// survey holds the answers of all endpoints in one round, by endpoint index.
type survey struct {
	ids  []identity
	errs []error
	// client URLs of all members of the endpoint's cluster; read only if the answers have not
	// decided
	members [][]string
	urls    []string // of the endpoints
}

// survey asks all endpoints at the same time for their cluster's identity. It stops waiting as soon
// as the answers decide on a cluster.
func (a *Witness) survey(ctx context.Context) *survey {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		e   *endpoint
		id  identity
		err error
	}
	answers := make(chan answer)
	for _, e := range a.endpoints {
		go func() {
			id, err := a.identify(ctx, e)
			answers <- answer{e, id, err}
		}()
	}
	s := &survey{ids: make([]identity, len(a.endpoints)), errs: make([]error, len(a.endpoints)), members: make([][]string, len(a.endpoints)), urls: a.listURLs()}
	// An endpoint counts as silent until its answer comes.
	for i := range s.errs {
		s.errs[i] = context.DeadlineExceeded
	}
	for range a.endpoints {
		// An error after the cancellation says nothing about the endpoint.
		if r := <-answers; ctx.Err() == nil || r.err == nil {
			s.ids[r.e.index], s.errs[r.e.index] = r.id, r.err
		}
		if _, ok := s.decided(); ok {
			cancel()
		}
	}
	if _, ok := s.decided(); ok {
		return s
	}
	for i, e := range a.endpoints {
		if s.errs[i] == nil {
			s.members[i] = a.members(ctx, e)
		}
	}
	return s
}

// members returns the client URLs of the members of the endpoint's cluster, or nil if the endpoint
// does not answer.
func (a *Witness) members(ctx context.Context, e *endpoint) (urls []string) {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Attempt)
	defer cancel()
	res, err := pb.NewClusterClient(e.client.ActiveConnection()).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return nil
	}
	for _, m := range res.Members {
		urls = append(urls, m.ClientURLs...)
	}
	return urls
}

// decided returns the cluster to which more than half of the endpoints belong, if that cluster has
// a token.
func (s *survey) decided() (identity, bool) {
	i := s.leading(true)
	if i < 0 {
		return identity{}, false
	}
	return s.ids[i], true
}

// nameless returns the index of an endpoint of the majority's cluster if that cluster has no token
// yet, else -1.
func (s *survey) nameless() int { return s.leading(false) }

// leading returns the index of the first endpoint of the cluster to which more than half of the
// endpoints belong, or -1. known selects whether that cluster must have a token or must have none.
// An endpoint that does not answer belongs to the cluster that lists it as a member.
func (s *survey) leading(known bool) int {
	for i, id := range s.ids {
		if s.errs[i] != nil || id.known() != known {
			continue
		}
		votes := 0
		for j := range s.ids {
			answersAlike := s.errs[j] == nil && s.ids[j] == id
			if answersAlike || s.errs[j] != nil && lists(s.members[i], s.urls[j]) {
				votes++
			}
		}
		if 2*votes > len(s.ids) {
			return i
		}
	}
	return -1
}

// lists reports whether one of the members' URLs has the host and port of endpoint.
func lists(members []string, endpoint string) bool {
	return slices.ContainsFunc(members, func(m string) bool { return sameHost(m, endpoint) })
}

// divided reports whether asking again is of no use: all endpoints have answered, and no cluster
// has more than half of them.
func (s *survey) divided() bool {
	votes := map[uint64]int{}
	for i, id := range s.ids {
		if s.errs[i] != nil {
			return false
		}
		if votes[id.cluster]++; 2*votes[id.cluster] > len(s.ids) {
			return false
		}
	}
	return true
}

// problems returns for each endpoint why its answer has not decided on a cluster.
func (s *survey) problems() []error {
	all := make([]error, len(s.ids))
	for i, id := range s.ids {
		if all[i] = s.errs[i]; all[i] == nil {
			all[i] = &FewError{Have: id.String()}
		}
	}
	return all
}
