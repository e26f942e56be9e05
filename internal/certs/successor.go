package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"colod/internal/util/atomicfile"
)

// This file has the parts with which a running site replaces an authority. A successor has the
// common name of the authority that it replaces, and a serial number in its subject. So the
// subjects that a server lists in a handshake show which authorities it trusts.

// NewSuccessor makes the authority that replaces a. It is valid whenever a is, so a host with a
// wrong clock that accepts a accepts the successor too.
func (a *Authority) NewSuccessor() (*Authority, error) {
	subject := pkix.Name{CommonName: a.Cert.Subject.CommonName, SerialNumber: fmt.Sprintf("%d-%s", CountPredecessors(a.Cert.Subject)+1, rand.Text())}
	return newAuthority(subject, a.Cert.NotBefore, later(a.Cert.NotAfter, time.Now().Add(DefaultCAValidity)))
}

// CountPredecessors returns how often a site had replaced its authority when it made this one.
func CountPredecessors(authority pkix.Name) int {
	count, _, _ := strings.Cut(authority.SerialNumber, "-")
	n, _ := strconv.Atoi(count) // the first authority has no number
	return n
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Reissue signs a certificate for key, with the names of old. It is valid whenever old is.
func (a *Authority) Reissue(old *x509.Certificate, key crypto.PublicKey) (der []byte, err error) {
	tmpl := copyNames(old)
	if tmpl.SerialNumber, err = newSerial(); err != nil {
		return nil, err
	}
	tmpl.NotBefore, tmpl.NotAfter = old.NotBefore, later(old.NotAfter, time.Now().Add(DefaultHostValidity))
	return x509.CreateCertificate(rand.Reader, tmpl, a.Cert, key, a.Key)
}

// Rekey is Reissue for a new key.
func (a *Authority) Rekey(old *x509.Certificate) (*Host, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := a.Reissue(old, key.Public())
	if err != nil {
		return nil, err
	}
	keyPEM, err := encodeKey(key)
	return &Host{CertPEM: encodeCert(der), KeyPEM: keyPEM}, err
}

// Encode returns the content of the authority's files.
func (a *Authority) Encode() (*Host, error) {
	key, err := encodeKey(a.Key)
	return &Host{CertPEM: encodeCert(a.Cert.Raw), KeyPEM: key}, err
}

// IsPredecessor reports whether next replaces the authority that has this subject, in DER form.
func IsPredecessor(subject []byte, next *x509.Certificate) bool {
	var parts pkix.RDNSequence
	if _, err := asn1.Unmarshal(subject, &parts); err != nil || bytes.Equal(subject, next.RawSubject) {
		return false
	}
	var name pkix.Name
	name.FillFromRDNSequence(&parts)
	return name.CommonName == next.Subject.CommonName
}

// IsBeingReplaced reports whether the file at path has a predecessor or a successor of authority.
func IsBeingReplaced(path string, authority *x509.Certificate) bool {
	return slices.ContainsFunc(authorities(path), func(c *x509.Certificate) bool { return IsPredecessor(c.RawSubject, authority) })
}

// Trust adds next to the trusted authorities. With alone it also takes out next's predecessors.
func (p Paths) Trust(next *x509.Certificate, alone bool) (changed bool, err error) {
	before := authorities(p.CA)
	if len(before) == 0 {
		return false, fmt.Errorf("cannot read an authority in %s", p.CA)
	}
	after := slices.DeleteFunc(slices.Clone(before), func(c *x509.Certificate) bool { return alone && IsPredecessor(c.RawSubject, next) })
	if !slices.ContainsFunc(after, next.Equal) {
		after = append(after, next)
	}
	if slices.Equal(before, after) {
		return false, nil
	}
	var text []byte
	for _, c := range after {
		text = append(text, encodeCert(c.Raw)...)
	}
	return true, atomicfile.Rewrite(p.CA, text)
}

// ReplaceLeaf replaces the certificate old by next, which is for the same key.
func (p Paths) ReplaceLeaf(old, next *x509.Certificate) error {
	return replaceInFile(p.Cert, old.Raw, next.Raw)
}

// IsKept reports whether the program that keeps these files at kept (see OpenKept) uses their
// present content.
func (p Paths) IsKept(kept string) bool {
	files, err := Open(p.CA, p.Cert, p.Key)
	used := &Files{kept: kept}
	return err == nil && used.recall() && used.Now().sum == files.Now().sum
}

// message is what Sign returns.
type message struct {
	Body      []byte `json:"body"`
	Signature []byte `json:"signature"`
}

// withPurpose returns the bytes that are signed. They can be no certificate, and no message of
// another purpose.
func withPurpose(purpose string, body []byte) []byte {
	return append([]byte("colod "+purpose+"\x00"), body...)
}

// Sign encodes v with the proof that it comes from somebody who has the authority's key.
func (a *Authority) Sign(purpose string, v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(withPurpose(purpose, body))
	signature, err := ecdsa.SignASN1(rand.Reader, a.Key, sum[:])
	if err != nil {
		return nil, err
	}
	return json.Marshal(message{body, signature})
}

// ErrUnsigned says that no trusted authority has signed a message.
var ErrUnsigned = errors.New("no trusted authority has signed it")

// Verify decodes the result of Sign into v. v is also filled if the error is ErrUnsigned.
func (p Paths) Verify(purpose string, signed []byte, v any) error {
	var m message
	if err := json.Unmarshal(signed, &m); err != nil {
		return err
	}
	if err := json.Unmarshal(m.Body, v); err != nil {
		return err
	}
	for _, ca := range authorities(p.CA) {
		if ca.CheckSignature(x509.ECDSAWithSHA256, withPurpose(purpose, m.Body), m.Signature) == nil {
			return nil
		}
	}
	return ErrUnsigned
}
