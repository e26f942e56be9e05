package etcd

import (
	"context"

	"colod/internal/certs"
)

// This file reads the requests that a host renew its certificates. Such a request is a key in etcd
// (certs.RenewalKey). Its revision serves as the request's number.

// ReadRenewalRequest returns a number that identifies the open request for the host to renew its
// certificates, or 0 if there is none.
func (a *Arbiter) ReadRenewalRequest(ctx context.Context, node string) (int64, error) {
	request, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (int64, error) {
		res, err := e.kv.Get(ctx, certs.RenewalKey(a.cfg.Prefix, node))
		if err != nil || len(res.Kvs) == 0 || string(res.Kvs[0].Value) != certs.RenewalAsked {
			return 0, err
		}
		return res.Kvs[0].ModRevision, nil
	})
	return request, err
}
