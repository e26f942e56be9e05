package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"colod/internal/util/atomicfile"
)

// Signed reports whether the authority has issued c, whatever the time is.
func (a *Authority) Signed(c *x509.Certificate) bool {
	return !c.IsCA && c.CheckSignatureFrom(a.Cert) == nil
}

// Renew issues old again with a later end, at most the authority's. The key stays, so one file
// changes and nothing secret has to travel. The start stays too: a renewal by a wrong clock must
// not make a certificate that is not valid yet once the clock is right.
func (a *Authority) Renew(old *x509.Certificate) (*x509.Certificate, error) {
	if !a.Signed(old) {
		return nil, fmt.Errorf("the certificate of %q is of another authority", old.Subject.CommonName)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	tmpl := copyNames(old)
	tmpl.SerialNumber, tmpl.NotBefore, tmpl.NotAfter = serial, old.NotBefore, time.Now().Add(DefaultNodeValidity)
	if tmpl.NotAfter.After(a.Cert.NotAfter) {
		tmpl.NotAfter = a.Cert.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, a.Cert, old.PublicKey, a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", old.Subject.CommonName, err)
	}
	return x509.ParseCertificate(der)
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

// Extend replaces the certificate by next, if that differs only by a later end. So next may come
// from anybody. The file changes in one step, and keeps its owner, its mode and its other content.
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
	case !next.NotAfter.After(old.NotAfter):
		return ErrNotLater
	case next.NotBefore.After(old.NotBefore):
		return errors.New("it becomes valid later than the present one")
	}
	var renewed []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if bytes.Equal(block.Bytes, old.Raw) {
			block.Bytes = next.Raw
		}
		renewed = append(renewed, pem.EncodeToMemory(block)...)
	}
	return atomicfile.Rewrite(p.Cert, renewed)
}
