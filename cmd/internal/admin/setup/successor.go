package setup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/internal/certs"
)

// This file is the witness's part in the replacement of etcd's authority. Package renewal has the
// hosts' part.

// SuccessorKey is the key in etcd at which a host leaves a signed [Successor] for the witness that
// has c. The witness makes the key, so that the hosts know that it can follow.
func SuccessorKey(c *x509.Certificate) string {
	return fmt.Sprintf("/colod-witness/authorities/%x", sha256.Sum256(c.RawSubjectPublicKeyInfo))
}

// SuccessorPurpose is the purpose with which a trusted authority signs a Successor.
const SuccessorPurpose = "successor of etcd's authority"

// Successor asks the witness to trust a new authority.
type Successor struct {
	Authority []byte `json:"authority"` // in DER form, like Cert
	Cert      []byte `json:"cert"`      // of the new authority, for the witness's present key
	// Alone also asks the witness to show Cert, and to stop trusting the former authorities.
	Alone bool `json:"alone"`
}

// takeSuccessor carries out the Successor that is on offer, and reports whether the trusted
// authorities have changed. It calls prepare, unless that is nil, before it changes a file.
func takeSuccessor(ctx context.Context, kv clientv3.KV, files certs.Paths, prepare func() error) (changed bool, err error) {
	own, err := files.ReadLeaf()
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()
	res, err := kv.Get(ctx, SuccessorKey(own))
	if err != nil {
		return false, err
	}
	if len(res.Kvs) == 0 {
		_, err := kv.Put(ctx, SuccessorKey(own), "")
		return false, err
	}
	if len(res.Kvs[0].Value) == 0 {
		return false, nil
	}
	changed, err = installSuccessor(res.Kvs[0].Value, own, files, prepare)
	if err != nil {
		err = fmt.Errorf("the authority that a host has left in etcd was not installed: %w", err)
	}
	return changed, err
}

func installSuccessor(signed []byte, own *x509.Certificate, files certs.Paths, prepare func() error) (changed bool, err error) {
	var offer Successor
	if err := files.Verify(SuccessorPurpose, signed, &offer); err != nil {
		return false, err
	}
	authority, errAuthority := x509.ParseCertificate(offer.Authority)
	cert, errCert := x509.ParseCertificate(offer.Cert)
	if err := errors.Join(errAuthority, errCert); err != nil {
		return false, err
	}
	// The certificate proves that the sender has the new authority's key. So no group of hosts can
	// bring the authority of another group.
	if !bytes.Equal(cert.RawSubjectPublicKeyInfo, own.RawSubjectPublicKeyInfo) || cert.CheckSignatureFrom(authority) != nil {
		return false, errors.New("it has not signed a certificate for this witness's key")
	}
	if prepare != nil {
		if err := prepare(); err != nil {
			return false, err
		}
	}
	// After each of these steps, the witness trusts the authority of its own certificate.
	if changed, err = files.Trust(authority, false); err != nil || !offer.Alone {
		return changed, err
	}
	if own.CheckSignatureFrom(authority) != nil {
		if err := files.ReplaceLeaf(own, cert); err != nil {
			return changed, err
		}
	}
	dropped, err := files.Trust(authority, true)
	return changed || dropped, err
}
