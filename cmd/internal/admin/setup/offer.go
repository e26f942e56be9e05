package setup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/internal/certs"
)

// This file is the witness's part in the renewal of its certificate. An offer is a renewed
// certificate that a host has left in etcd (package renewal). A successor is a new authority that
// arrives in the same way (successor.go).

// OfferKey is the key in etcd at which a host leaves the renewed certificate, in DER form, for the
// witness that has c. It is outside the hosts' prefix, which the witness does not know.
func OfferKey(c *x509.Certificate) string {
	return fmt.Sprintf("/colod-witness/certificates/%x", sha256.Sum256(c.RawSubjectPublicKeyInfo))
}

// offerTimeout bounds the witness's requests for one offer.
const offerTimeout = 5 * time.Second

// FollowOffers installs the certificates and authorities that hosts leave for this witness, until
// ctx ends. etcd reads its certificate again at each connection, but its authorities only at its
// start. So FollowOffers returns true when they have changed, and the caller must restart etcd.
// That also ends the connections that a former authority has admitted. For prepare, see
// takeSuccessor.
func FollowOffers(ctx context.Context, kv clientv3.KV, files certs.Paths, prepare func() error, logf func(string, ...any)) (restart bool) {
	tick := time.NewTicker(5 * time.Second)
	defer tick.Stop()
	logged := ""
	for {
		next, errOffer := takeOffer(ctx, kv, files)
		changed, errSuccessor := takeSuccessor(ctx, kv, files, prepare)
		switch err := cmp.Or(errSuccessor, errOffer); {
		case ctx.Err() != nil:
		case changed:
			logf("the hosts are replacing their authority, so etcd restarts")
			return true
		case err != nil:
			if err.Error() != logged {
				logged = err.Error()
				logf("renew the certificate: %s", logged)
			}
		case next != nil:
			logged = ""
			logf("the certificate was renewed, and is valid until %s", next.NotAfter.Format(time.DateOnly))
		}
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
	}
}

// takeOffer returns the certificate that it has installed, or nil if no later one is on offer.
func takeOffer(ctx context.Context, kv clientv3.KV, files certs.Paths) (*x509.Certificate, error) {
	own, err := files.ReadLeaf()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()
	res, err := kv.Get(ctx, OfferKey(own))
	if err != nil || len(res.Kvs) == 0 {
		return nil, err
	}
	next, err := x509.ParseCertificate(res.Kvs[0].Value)
	if err == nil {
		err = files.Extend(next)
	}
	if errors.Is(err, certs.ErrNotLater) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("the one that a host has left in etcd was not installed: %w", err)
	}
	return next, nil
}
