package etcd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"colod/coordinator/witness"
	"colod/internal/certs"
)

// This file has the health checks of the single members and of the certificates. ready.go checks
// the cluster as a whole. A member is one server of the etcd cluster, and an endpoint is this
// host's client of one member (endpoint.go). The identity tells the cluster from every other one
// (identity.go).

// Parts returns a check for each member, for this host's certificate, and for the file that keeps
// the cluster's identity. A cluster works with a majority of its members, so a failed member is
// only a warning as long as Ready succeeds.
func (a *Witness) Parts() []witness.Part {
	var parts []witness.Part
	for _, e := range a.endpoints {
		parts = append(parts, witness.Part{Name: e.place.getHost(), Check: func(ctx context.Context) error { return a.checkMember(ctx, e) }})
	}
	if a.files != nil {
		parts = append(parts, witness.Part{Name: "certificate", Check: a.checkCertificate})
	}
	if a.cfg.Kept != "" {
		parts = append(parts, witness.Part{Name: "identity", Check: func(context.Context) error { return a.keep() }})
	}
	return parts
}

// CertificateEnds implements witness.Witness.
func (a *Witness) CertificateEnds() map[string]time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.ends)
}

// checkMember asks one member over a new connection. The existing connection says nothing about
// certificates that have expired, or were replaced, since it was made.
func (a *Witness) checkMember(ctx context.Context, e *endpoint) error {
	if !a.begin() {
		return errClosed
	}
	defer a.work.Done()
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	e.wake() // it may be the next one to be asked for a record
	err := a.probeMember(ctx, e)
	if err == nil {
		return nil
	}
	if explained, ok := errors.AsType[*EndpointError](err); ok {
		return explained
	}
	ep := a.explain(e.place.getURL(), err)
	if memberURLs := a.moved(ctx, e); memberURLs != nil && !errors.As(err, new(*OtherClusterError)) {
		ep.Cure = "no member of the cluster has this address: correct the endpoints, the members are " + strings.Join(memberURLs, ", ")
	}
	return &ep
}

// probeMember connects to a member again, and checks its cluster's identity and the expiry of its
// certificate.
func (a *Witness) probeMember(ctx context.Context, e *endpoint) error {
	fresh, err := newEndpoint(ctx, e.index, e.place.getURL(), a.cfg, a.files, &a.number, zap.NewNop())
	if err != nil {
		return err
	}
	defer fresh.close()
	actx, cancel := context.WithTimeout(ctx, a.cfg.Attempt)
	defer cancel()
	var p peer.Peer
	// Linearizable: a member that is cut off from the others does not answer.
	res, err := pb.NewKVClient(fresh.client.ActiveConnection()).Range(actx, &pb.RangeRequest{Key: []byte(a.identityKey())}, grpc.Peer(&p))
	if err != nil {
		return err
	}
	if want := a.settled(); want.known() {
		if err := sameIdentity(want, only(res)); err != nil {
			return err
		}
	}
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
		leaf := info.State.PeerCertificates[0]
		a.mu.Lock()
		a.ends[e.place.getHost()] = leaf.NotAfter
		a.mu.Unlock()
		if end := certs.EndsSoon(leaf); end != "" {
			return &EndpointError{Endpoint: e.place.getURL(), Cause: certs.ExpiryError{Err: errors.New("its certificate " + end)}, Cure: "renew it with colod cert renew; etcd reads its files again at each connection"}
		}
	}
	return nil
}

// moved returns the client URLs of the cluster's members if this endpoint is none of them, as after
// a member was replaced. It asks the other endpoints for the list, and returns nil if it cannot
// tell.
func (a *Witness) moved(ctx context.Context, e *endpoint) []string {
	for _, o := range a.endpoints {
		if o == e {
			continue
		}
		urls := a.members(ctx, o)
		if urls == nil {
			continue
		}
		// If the list has e, then e has not moved. If it lacks even o, which has just answered, the
		// configuration has host names where the members report addresses. Then the two cannot be
		// compared.
		if lists(urls, e.place.getURL()) || !lists(urls, o.place.getURL()) {
			return nil
		}
		return urls
	}
	return nil
}

func sameHost(a, b string) bool {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	return errX == nil && errY == nil && x.Host == y.Host
}

func (a *Witness) checkCertificate(context.Context) error {
	if _, err := a.files.Reload(); err != nil {
		return err
	}
	if end := certs.EndsSoon(a.files.Now().Cert.Leaf); end != "" {
		return fmt.Errorf("the certificate %s, with which this host connects to etcd, %s: run colod cert renew", a.cfg.TLS.Cert, end)
	}
	return nil
}
