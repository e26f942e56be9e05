package main

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/internal/test/must"
)

var here = setup.Request{Name: "m", Address: "127.0.0.1"}

func newAuthority(t *testing.T) *setup.Authority {
	a, err := setup.MakeAuthority(t.TempDir(), "etcd of colod")
	must.OK(t, err)
	return a
}

// grantOf is signed by one authority, and trusts further ones.
func grantOf(t *testing.T, first string, signer *setup.Authority, further ...*setup.Authority) *setup.Grant {
	id, err := signer.Issue("m", net.ParseIP(here.Address))
	must.OK(t, err)
	for _, a := range further {
		id.CA = slices.Concat(id.CA, grantOf(t, first, a).Etcd.CA)
	}
	return &setup.Grant{First: first, Etcd: id, Port: firstPort}
}

func readTree(t *testing.T, dir string) map[string][]byte {
	all := map[string][]byte{}
	must.OK(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		all[path], _ = os.ReadFile(path) // nothing for a directory
		return err
	}))
	return all
}

// TestSitesStayApart: no grant of other hosts changes a file of berlin, or is given its data.
func TestSitesStayApart(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "witness")
	berlin, paris, other := newAuthority(t), newAuthority(t), newAuthority(t)
	b, err := adopt(dir, here, grantOf(t, "berlin", berlin), false)
	must.OK(t, err)
	p, err := adopt(dir, here, grantOf(t, "paris", paris), false)
	must.OK(t, err)
	onlyPublic, appended := grantOf(t, "berlin", other), grantOf(t, "berlin", other, berlin)
	onlyPublic.Etcd.CA = grantOf(t, "berlin", berlin).Etcd.CA
	appended.Etcd.Cert = slices.Concat(appended.Etcd.Cert, onlyPublic.Etcd.CA)
	before := readTree(t, top)
	for name, c := range map[string]struct {
		grant *setup.Grant
		port  int
		want  string
	}{
		"the company's authority":      {grantOf(t, "rome", berlin), 0, "add --hosts berlin"},
		"the same, with the same name": {grantOf(t, "berlin", berlin), b.Port + 50, "would cut them off"},
		"a public certificate":         {grantOf(t, "x", other, berlin), 0, "contains the authority of berlin"},
		"the same, with berlin's name": {grantOf(t, "berlin", other, berlin), 0, "contains the authority of berlin"},
		"the same, in its chain":       {appended, 0, "contains the authority of berlin"},
		"the same, alone":              {onlyPublic, 0, "not signed by"},
		"the same, in a renewal":       {grantOf(t, "paris", paris, berlin), 0, "contains the authority of berlin"},
		"a path":                       {grantOf(t, "./berlin", other), 0, "not a valid host name"},
		"a path outside":               {grantOf(t, "../outside", other), 0, "not a valid host name"},
	} {
		r := here
		r.Port = c.port
		if _, err := adopt(dir, r, c.grant, true); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
		if !maps.EqualFunc(before, readTree(t, top), bytes.Equal) {
			t.Fatalf("%s: files have changed", name)
		}
	}
	if s, err := adopt(dir, here, grantOf(t, "Paris", paris), true); err != nil || *s != (site{p.dir, s.settings}) || s.Port != p.Port {
		t.Errorf("a renewal without a port: %+v, %v", s, err)
	}

	must.OK(t, os.Mkdir(b.data(), 0o700))
	_, err = run(t.Context(), "remove", "berlin", "--dir", dir)
	must.OK(t, err)
	if s, err := adopt(dir, here, grantOf(t, "berlin", other), false); err != nil || s.dir == b.dir {
		t.Errorf("other hosts with the name of removed ones: %+v, %v", s, err)
	}
	if s, err := adopt(dir, here, grantOf(t, "berlin", berlin), false); err != nil || s.dir != b.dir {
		t.Errorf("the removed hosts do not get their data back: %+v, %v", s, err)
	}
}

// authorityBelow is an intermediate authority that parent has signed, or a root without one.
func authorityBelow(t *testing.T, name string, parent *tls.Certificate) (*setup.Authority, *tls.Certificate) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must.OK(t, err)
	own := &tls.Certificate{PrivateKey: key, Leaf: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().AddDate(20, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	parent = cmp.Or(parent, own)
	cert, err := x509.CreateCertificate(rand.Reader, own.Leaf, parent.Leaf, key.Public(), parent.PrivateKey)
	must.OK(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	must.OK(t, err)
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, "ca.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600))
	must.OK(t, os.WriteFile(filepath.Join(dir, "ca.key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600))
	a, err := setup.OpenAuthority(dir)
	must.OK(t, err)
	return a, own
}

// TestCompanyAuthorities: two groups may each have an intermediate authority of a company, but none
// may trust the authority above the other's.
func TestCompanyAuthorities(t *testing.T) {
	company, root := authorityBelow(t, "company", nil)
	berlin, _ := authorityBelow(t, "berlin", root)
	paris, _ := authorityBelow(t, "paris", root)
	for name, c := range map[string]struct {
		first, second *setup.Grant
		refused       bool
	}{
		"side by side": {grantOf(t, "berlin", berlin), grantOf(t, "paris", paris), false},
		"below":        {grantOf(t, "berlin", berlin, company), grantOf(t, "paris", paris), true},
		"above":        {grantOf(t, "berlin", berlin), grantOf(t, "paris", paris, company), true},
	} {
		dir := t.TempDir()
		_, err := adopt(dir, here, c.first, false)
		must.OK(t, err)
		if _, err := adopt(dir, here, c.second, false); (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "one above the other") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestBackupOrder: neither a clock that was wrong nor a restore makes an old backup the newest.
func TestBackupOrder(t *testing.T) {
	s := &site{dir: t.TempDir()}
	must.OK(t, os.Mkdir(filepath.Join(s.dir, "backups"), 0o700))
	// The list of the order lacks the first two. The clock goes back twice, and the revision once.
	for i, name := range []string{"20900101T000000Z-5.db", "20260101T000000Z-7.db", "20260102T000000Z-9.db", "19700101T000000Z-11.db", "19700101T001000Z-6.db"} {
		if i >= 2 {
			all, err := s.backups()
			must.OK(t, err)
			must.OK(t, s.noteOrder(name, all))
		}
		must.OK(t, os.WriteFile(filepath.Join(s.dir, "backups", name), nil, 0o600))
		if all, err := s.backups(); err != nil || len(all) != i+1 || filepath.Base(all[0].path) != name {
			t.Errorf("after %s: %v, %v", name, all, err)
		}
	}
}
