package etcd

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"colod/internal/util/lazyre"
)

// This file makes sure that all answers come from the same etcd cluster. settle.go chooses that
// cluster at the first contact, and replace.go moves to a new one.

// identity distinguishes a cluster from every other one, which would be another witness. It needs
// both parts. Clusters that were set up with default settings have the same number, and a cluster
// that was made from another one's backup holds the same token.
type identity struct {
	token   string // a random value that the first host writes beside the records
	cluster uint64 // etcd's own number, which comes with each answer
}

// tokenForm matches the tokens of newToken, and a few more.
var tokenForm = lazyre.New(`^[0-9A-Za-z]{1,64}$`)

func (i identity) known() bool { return i.token != "" }

func (i identity) String() string {
	if !i.known() {
		return fmt.Sprintf("none-%x", i.cluster)
	}
	return fmt.Sprintf("%s-%x", i.token, i.cluster)
}

func parseIdentity(s string) (identity, error) {
	token, number, _ := strings.Cut(s, "-")
	n, err := strconv.ParseUint(number, 16, 64)
	if err != nil || token == "" {
		return identity{}, fmt.Errorf("%q is not the identity of an etcd cluster", s)
	}
	return identity{token, n}, nil
}

// ID implements witness.Witness.
func (a *Witness) ID() string {
	if id := a.settled(); id.known() {
		return id.String()
	}
	return ""
}

// settled returns the identity of the cluster in use. It is not known before the first contact.
func (a *Witness) settled() identity {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.identity
}

// settle makes id the only cluster whose answers count, unless a cluster was chosen already. It
// returns the chosen cluster.
func (a *Witness) settle(id identity) identity {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.identity.known() {
		a.identity = id
		a.number.Store(id.cluster)
	}
	return a.identity
}

// remember loads the identity of the cluster that this host used before colod was restarted.
func (a *Witness) remember() error {
	kept, err := a.cfg.Kept.Read()
	if err != nil || kept == "" {
		return err
	}
	id, err := parseIdentity(kept)
	if err != nil {
		return fmt.Errorf("%s: %w; %s", a.cfg.Kept, err, a.cfg.Kept.Cure())
	}
	a.settle(id)
	a.keeps.Store(true)
	return nil
}

// keep writes the identity where the next colod finds it.
func (a *Witness) keep() error {
	a.keeping.Lock()
	defer a.keeping.Unlock()
	if id := a.settled(); id.known() && !a.keeps.Load() {
		if err := a.cfg.Kept.Write(id.String()); err != nil {
			return err
		}
		a.keeps.Store(true)
	}
	return nil
}

// number holds etcd's own number of the cluster in use (identity.cluster); 0 = none is known yet.
// Its methods refuse the answers of other clusters.
type number struct{ atomic.Uint64 }

// check returns an error if an answer's header has the number of another cluster. It accepts the
// answer while either number is not known.
func (n *number) check(h *pb.ResponseHeader) error {
	if want := n.Load(); want != 0 && h != nil && h.ClusterId != 0 && h.ClusterId != want {
		return &OtherClusterError{Want: fmt.Sprintf("%x", want), Have: fmt.Sprintf("%x", h.ClusterId)}
	}
	return nil
}

// intercept is a gRPC interceptor that checks the cluster's number in the answer to every unary
// call.
func (n *number) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if err := invoke(ctx, method, req, reply, cc, opts...); err != nil {
		return err
	}
	if r, ok := reply.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		return n.check(r.GetHeader())
	}
	return nil
}

// sameIdentity checks the token that came with an answer.
func sameIdentity(want identity, kv *mvccpb.KeyValue) error {
	var have string
	if kv != nil {
		have = string(kv.Value)
	}
	if have != want.token {
		return &OtherClusterError{Want: want.token, Have: have}
	}
	return nil
}

// identify asks one endpoint which cluster it belongs to. The read is linearizable: a member that
// is cut off from the others does not answer it.
func (a *Witness) identify(ctx context.Context, e *endpoint) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Attempt)
	defer cancel()
	e.wake()
	res, err := e.kv.Get(ctx, a.identityKey())
	if err != nil {
		return identity{}, err
	}
	id := identity{cluster: res.Header.ClusterId}
	if len(res.Kvs) == 1 {
		if id.token = string(res.Kvs[0].Value); !tokenForm().MatchString(id.token) {
			return identity{}, &CorruptError{Key: a.identityKey(), Why: "it holds no identity"}
		}
	}
	return id, nil
}

// assignToken gives the endpoint's cluster a token, unless it has one.
func (a *Witness) assignToken(ctx context.Context, e *endpoint) error {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Attempt)
	defer cancel()
	_, err := e.kv.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(a.identityKey()), "=", 0)).
		Then(clientv3.OpPut(a.identityKey(), newToken())).Commit()
	return err
}
