package etcd

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
)

// This file stores the site's description, which has the settings that all hosts share, in one key.
// This package does not interpret the bytes.

var _ witness.SiteKeeper = (*Witness)(nil)

func (a *Witness) siteKey() string { return a.cfg.Prefix + "/site" }

// ReadSite implements witness.SiteKeeper.
func (a *Witness) ReadSite(ctx context.Context) ([]byte, error) {
	now, _, err := a.writeAndRead(ctx, a.siteKey(), nil)
	return now, named("read the description of the site", false, err)
}

// SwapSite implements witness.SiteKeeper.
func (a *Witness) SwapSite(ctx context.Context, prev, next []byte) ([]byte, error) {
	unchanged := clientv3.Compare(clientv3.Value(a.siteKey()), "=", string(prev))
	if len(prev) == 0 {
		unchanged = clientv3.Compare(clientv3.CreateRevision(a.siteKey()), "=", 0)
	}
	now, left, err := a.writeAndRead(ctx, a.siteKey(), []clientv3.Cmp{unchanged}, clientv3.OpPut(a.siteKey(), string(next)))
	return now, named("write the description of the site", left, err)
}

// writeAndRead carries out writes if the conditions hold in this host's cluster. In either case it
// then reads a key: now is its value, or nil if it does not exist. left reports whether a request
// without a good answer may have been, or may still be, carried out.
func (a *Witness) writeAndRead(ctx context.Context, key string, conditions []clientv3.Cmp, writes ...clientv3.Op) (now []byte, left bool, err error) {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	// pin returns the identity of this host's cluster (settle.go). Its token is the value of a key,
	// so the transaction can make sure that it writes to no other cluster.
	identity, err := a.pin(ctx)
	if err != nil {
		return nil, false, err
	}
	conditions = append(conditions, clientv3.Compare(clientv3.Value(a.identityKey()), "=", identity.token))
	reads := []clientv3.Op{clientv3.OpGet(a.identityKey()), clientv3.OpGet(key)}
	writes = append(writes, reads...)
	return ask(ctx, a, func(ctx context.Context, e *endpoint) ([]byte, error) {
		res, err := e.kv.Txn(ctx).If(conditions...).Then(writes...).Else(reads...).Commit()
		if err != nil {
			return nil, err
		}
		if len(res.Responses) < len(reads) {
			return nil, fmt.Errorf("transaction answered with %d parts", len(res.Responses))
		}
		got := res.Responses[len(res.Responses)-len(reads):]
		if err := sameIdentity(identity, only(got[0].GetResponseRange())); err != nil {
			return nil, err
		}
		if kv := only(got[1].GetResponseRange()); kv != nil {
			return kv.Value, nil
		}
		return nil, nil
	})
}
