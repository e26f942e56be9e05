package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"time"

	"colod/internal/util/atomicfile"
)

// This file renews certificates and authorities without changing their keys.

// Signed reports whether the authority has issued c, whatever the time is.
func (a *Authority) Signed(c *x509.Certificate) bool {
	return !c.IsCA && c.CheckSignatureFrom(a.Cert) == nil
}

// Renew issues old again with a later end, at most the authority's. The key stays, so one file
// changes and nothing secret has to travel. The start never gets later, nor the end earlier: a
// renewal by a wrong clock must not make a certificate that is invalid once the clock is right.
func (a *Authority) Renew(old *x509.Certificate) (*x509.Certificate, error) {
	if !a.Signed(old) {
		return nil, fmt.Errorf("the certificate of %q is from another authority", old.Subject.CommonName)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	tmpl := copyNames(old)
	tmpl.SerialNumber, tmpl.NotBefore, tmpl.NotAfter = serial, old.NotBefore, time.Now().Add(DefaultHostValidity)
	if NotYet(old) != "" { // a fast clock has issued it
		tmpl.NotBefore = time.Now().Add(-backdate)
		if !tmpl.NotAfter.Truncate(time.Second).After(old.NotAfter) {
			tmpl.NotAfter = old.NotAfter.Add(time.Second) // every witness takes a later end for a renewal
		}
	}
	if tmpl.NotAfter.After(a.Cert.NotAfter) {
		tmpl.NotAfter = a.Cert.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, a.Cert, old.PublicKey, a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", old.Subject.CommonName, err)
	}
	return x509.ParseCertificate(der)
}

// IsLonger reports whether next ends later than old, or ends with it and begins earlier.
func IsLonger(next, old *x509.Certificate) bool {
	return next.NotAfter.After(old.NotAfter) || next.NotAfter.Equal(old.NotAfter) && next.NotBefore.Before(old.NotBefore)
}

// earliestStart is that of an authority which Backdate has issued again.
var earliestStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Backdate replaces the authority's certificate in each file where it is not valid yet, and reports
// whether there was one. Name and key stay, so all that it has signed stays valid. Each host makes
// the same bytes, because colod setup compares the copies.
func (a *Authority) Backdate(files ...string) (changed bool, err error) {
	for _, path := range files {
		for _, old := range authorities(path) {
			if NotYet(old) == "" || !a.Key.PublicKey.Equal(old.PublicKey) {
				continue
			}
			if old.CheckSignatureFrom(old) != nil {
				return changed, fmt.Errorf("the authority in %s %s, and another authority has issued it: renew it there", path, NotYet(old))
			}
			tmpl := *old
			tmpl.SerialNumber, tmpl.NotBefore = new(big.Int).Add(old.SerialNumber, big.NewInt(1)), earliestStart
			der, err := x509.CreateCertificate(nil, &tmpl, &tmpl, old.PublicKey, a.Key) // without randomness ECDSA follows RFC 6979
			if err == nil {
				err = replaceInFile(path, old.Raw, der)
			}
			if err != nil {
				return changed, fmt.Errorf("renew the authority in %s: %w", path, err)
			}
			changed = true
		}
	}
	return changed, nil
}

// copyNames returns a template with whom c is for, and what for.
func copyNames(c *x509.Certificate) *x509.Certificate {
	return &x509.Certificate{
		RawSubject: c.RawSubject, DNSNames: c.DNSNames, IPAddresses: c.IPAddresses, URIs: c.URIs, EmailAddresses: c.EmailAddresses,
		KeyUsage: c.KeyUsage, ExtKeyUsage: c.ExtKeyUsage, IsCA: c.IsCA,
	}
}

// Paths are the PEM files of an identity. Cert and Key may be one file.
type Paths struct{ CA, Cert, Key string }

// ReadLeaf returns the certificate, if it fits the key.
func (p Paths) ReadLeaf() (*x509.Certificate, error) {
	f, err := Open(p.CA, p.Cert, p.Key)
	if err != nil {
		return nil, err
	}
	return f.Now().Cert.Leaf, nil
}

// ErrNotLater says that a certificate would not outlast the one in use.
var ErrNotLater = errors.New("it does not expire later than the present one")

// Extend replaces the certificate by next, if that differs only by a longer validity. So next may
// come from anybody. The file changes in one step, and keeps its owner, its mode and its other
// content.
func (p Paths) Extend(next *x509.Certificate) error {
	text, err := readPEM(p.Cert)
	if err != nil {
		return err
	}
	key, err := readPEM(p.Key)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(text, key)
	if err != nil {
		return fmt.Errorf("read certificate %s with key %s: %w", p.Cert, p.Key, err)
	}
	old := pair.Leaf
	signedBoth := func(ca *x509.Certificate) bool {
		return old.CheckSignatureFrom(ca) == nil && next.CheckSignatureFrom(ca) == nil
	}
	switch {
	case !bytes.Equal(next.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo):
		return errors.New("it is for another key")
	case !slices.ContainsFunc(authorities(p.CA), signedBoth):
		return fmt.Errorf("it is not signed by the authority in %s that has signed the present one", p.CA)
	case !reflect.DeepEqual(copyNames(next), copyNames(old)):
		return errors.New("it has other names or uses")
	case !IsLonger(next, old):
		return ErrNotLater
	case next.NotBefore.After(old.NotBefore):
		return errors.New("it becomes valid later than the present one")
	}
	return replaceInFile(p.Cert, old.Raw, next.Raw)
}

// replaceInFile replaces one certificate of a PEM file in one step.
func replaceInFile(path string, old, next []byte) error {
	text, err := readPEM(path)
	if err != nil {
		return err
	}
	var renewed []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if bytes.Equal(block.Bytes, old) {
			block.Bytes = next
		}
		renewed = append(renewed, pem.EncodeToMemory(block)...)
	}
	return atomicfile.Rewrite(path, renewed)
}
