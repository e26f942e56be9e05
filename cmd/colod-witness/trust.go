package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"colod/cmd/internal/admin/setup"
)

// This file decides which group of hosts a new certificate is for, and keeps the groups apart. A
// grant (setup.Grant) is what a group's first host sends during setup: its name, the authorities to
// trust, and a certificate with its key. That certificate is for the member, which is etcd's word
// for a server. A site (site.go) is the directory that the witness keeps for one group.

// claim is what a grant proves. Certificates of authorities are public, and names are chosen by the
// sender. So only the signature on the member's certificate, whose key is in the grant, shows who
// has sent the grant.
type claim struct {
	hosts   string              // the name that the grant gives its group of hosts
	chain   []*x509.Certificate // of the member, then the intermediate ones
	trusted []*x509.Certificate // authorities whose clients etcd is to let in
}

// readClaim refuses a grant with which etcd could not answer at address.
func readClaim(g *setup.Grant, address string) (*claim, error) {
	if err := setup.CheckName(g.First); err != nil { // it becomes the name of a directory and of a unit
		return nil, fmt.Errorf("name of the hosts: %w", err)
	}
	pair, err := tls.X509KeyPair(g.Etcd.Cert, g.Etcd.Key)
	if err != nil {
		return nil, fmt.Errorf("certificate of the first host: %w", err)
	}
	c := &claim{hosts: g.First, chain: parseCertificates(g.Etcd.Cert), trusted: parseCertificates(g.Etcd.CA)}
	if !c.signedBy(c.trusted) {
		return nil, errors.New("the witness's certificate is not signed by an authority in ca.pem: nothing was changed")
	}
	if pair.Leaf.VerifyHostname(address) != nil {
		return nil, fmt.Errorf("the witness's certificate is not for the address %s: nothing was changed", address)
	}
	return c, nil
}

func parseCertificates(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil { // etcd trusts no other either
			all = append(all, cert)
		}
	}
	return all
}

// signedBy follows signatures only. The clock of a small machine may be wrong, and an authority
// that has expired must still be able to hand over to the next one.
func (c *claim) signedBy(authorities []*x509.Certificate) bool {
	for i, cert := range c.chain {
		if i > 0 && c.chain[i-1].CheckSignatureFrom(cert) != nil {
			return false
		}
		if slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool { return cert.Equal(ca) || cert.CheckSignatureFrom(ca) == nil }) {
			return true
		}
	}
	return false
}

// authorities are those whose clients the site lets in. A site without them is nobody's.
func (s *site) authorities() []*x509.Certificate {
	text, _ := os.ReadFile(s.ca())
	return parseCertificates(text)
}

// renews reports whether the claim is of the site's own hosts.
func (c *claim) renews(s *site) bool {
	return (strings.EqualFold(c.hosts, s.First) || strings.EqualFold(c.hosts, s.name())) && c.signedBy(s.authorities())
}

// findSite returns the site that the claim renews, or nil for new hosts. No authority may come to
// serve two sites: etcd would let the hosts of each into the other.
func (c *claim) findSite(all []*site) (*site, error) {
	var own *site
	added := c.trusted
	if i := slices.IndexFunc(all, c.renews); i >= 0 {
		own = all[i]
		before := own.authorities()
		added = slices.DeleteFunc(slices.Clone(added), func(ca *x509.Certificate) bool { return hasKeyOf(before, ca) })
	}
	for _, s := range all {
		theirs := s.authorities()
		switch {
		case s == own:
		case own == nil && c.signedBy(theirs):
			return nil, fmt.Errorf("the certificate for the hosts of %s is signed by the authority of %s, so each group could read and change the other's records: "+
				"nothing was changed. Give new hosts an authority of their own (colod cert ca). If these are the hosts of %[2]s, "+
				"add --hosts %[2]s (colod_witness_hosts in playbooks)", c.hosts, s.name())
		case slices.ContainsFunc(added, func(ca *x509.Certificate) bool { return hasKeyOf(theirs, ca) }):
			return nil, fmt.Errorf("ca.pem of the hosts of %s contains the authority of %s: nothing was changed. Take it out. To replace the authority of %[2]s, "+
				"first bring both in ca.pem with a certificate of the old one", c.hosts, s.name())
		case slices.ContainsFunc(added, func(ca *x509.Certificate) bool { return isAboveOrBelow(theirs, ca) }):
			return nil, fmt.Errorf("the authorities of the hosts of %s and of %s are one above the other, so one group could read and change the other's records: "+
				"nothing was changed. Give new hosts an authority of their own (colod cert ca)", c.hosts, s.name())
		}
	}
	return own, nil
}

func hasKeyOf(all []*x509.Certificate, ca *x509.Certificate) bool {
	return slices.ContainsFunc(all, func(c *x509.Certificate) bool {
		return bytes.Equal(c.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo)
	})
}

// isAboveOrBelow reports whether ca has signed one of all, or the other way round. A client may
// send its intermediate authority along, and etcd then lets it in for the one above.
func isAboveOrBelow(all []*x509.Certificate, ca *x509.Certificate) bool {
	return slices.ContainsFunc(all, func(c *x509.Certificate) bool {
		return c.CheckSignatureFrom(ca) == nil || ca.CheckSignatureFrom(c) == nil
	})
}
