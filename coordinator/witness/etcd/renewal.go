package etcd

import (
	"context"
	"encoding/json"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/internal/certs"
)

// This file reads the requests that a host renew its certificates. Such a request is a key in etcd
// (certs.RenewalKey). Its revision serves as the request's number. The file also reads the state of
// a replacement of the site's certificate authorities. That replacement waits while a removed host
// may still be running, which certs.LostHostKey records.

// ReadRenewalRequest returns a number that identifies the open request for the host to renew its
// certificates, or 0 if there is none.
func (a *Witness) ReadRenewalRequest(ctx context.Context, host string) (int64, error) {
	request, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (int64, error) {
		res, err := e.kv.Get(ctx, certs.RenewalKey(a.cfg.Prefix, host))
		if err != nil || len(res.Kvs) == 0 || string(res.Kvs[0].Value) != certs.RenewalAsked {
			return 0, err
		}
		return res.Kvs[0].ModRevision, nil
	})
	return request, err
}

// Replacement is the state of a replacement of the authorities.
type Replacement struct {
	IsOpen   bool   // it is asked for, and has not ended
	Revision int64  // of its newest change; 0 if there never was a replacement
	LostHost string // a host that has a certs.LostHostKey, or ""
	// Failure is why the last replacement has ended without replacing both authorities, or "".
	Failure string
}

// ReadReplacement returns the state of the replacement of the certificate authorities.
func (a *Witness) ReadReplacement(ctx context.Context) (Replacement, error) {
	state, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (r Replacement, err error) {
		res, err := e.kv.Get(ctx, certs.ReplacementPrefix(a.cfg.Prefix), clientv3.WithPrefix())
		if err != nil {
			return r, err
		}
		for _, kv := range res.Kvs {
			r.Revision = max(r.Revision, kv.ModRevision)
			if host, ok := strings.CutPrefix(string(kv.Key), certs.LostHostKey(a.cfg.Prefix, "")); ok {
				r.LostHost = host
			}
			if string(kv.Key) == certs.ReplacementKey(a.cfg.Prefix) {
				r.IsOpen = string(kv.Value) == certs.RenewalAsked
				var outcome struct{ Reason string } // of renewal.Replacement
				if json.Unmarshal(kv.Value, &outcome) == nil {
					r.Failure = outcome.Reason
				}
			}
		}
		return r, nil
	})
	return state, err
}

// NoteLostHost records that a host was removed while it did not answer (certs.LostHostKey).
func (a *Witness) NoteLostHost(ctx context.Context, host string) error {
	_, err := a.change(ctx, "note the loss of host "+host, clientv3.OpPut(certs.LostHostKey(a.cfg.Prefix, host), ""))
	return err
}
