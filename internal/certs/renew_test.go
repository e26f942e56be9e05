package certs

import (
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestExtend: a machine installs only its own certificate with a later expiry.
func TestExtend(t *testing.T) {
	dir := t.TempDir()
	a, err := NewAuthority("ours", 0)
	must.OK(t, err)
	other, err := NewAuthority("ours", 0)
	must.OK(t, err)
	n, err := a.IssueMember("m", []net.IP{net.ParseIP("198.51.100.3")}, time.Hour)
	must.OK(t, err)
	// Certificate and key are in one file, as on the witness. Both authorities are trusted.
	p := Paths{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "link.pem"), Key: filepath.Join(dir, "member.pem")}
	must.OK(t, errors.Join(os.WriteFile(p.CA, slices.Concat(encodeCert(a.Cert.Raw), encodeCert(other.Cert.Raw)), 0o644),
		os.WriteFile(p.Key, slices.Concat(n.CertPEM, n.KeyPEM), 0o600), os.Chmod(p.Key, 0o640), os.Symlink(p.Key, p.Cert)))
	old, err := p.ReadLeaf()
	must.OK(t, err)
	next, err := a.Renew(old)
	must.OK(t, err)

	for want, change := range map[string]func(c *x509.Certificate, signer **Authority){
		"another key":         func(c *x509.Certificate, _ **Authority) { c.PublicKey = other.Key.Public() },
		"not signed":          func(_ *x509.Certificate, signer **Authority) { *signer = other },
		"other names":         func(c *x509.Certificate, _ **Authority) { c.IPAddresses = []net.IP{net.ParseIP("198.51.100.4")} },
		"or uses":             func(c *x509.Certificate, _ **Authority) { c.ExtKeyUsage = c.ExtKeyUsage[:1] },
		"not expire later":    func(c *x509.Certificate, _ **Authority) { c.NotAfter = old.NotAfter },
		"becomes valid later": func(c *x509.Certificate, _ **Authority) { c.NotBefore = time.Now().AddDate(1, 0, 0) },
	} {
		tmpl, signer := *next, a
		change(&tmpl, &signer)
		der, err := x509.CreateCertificate(rand.Reader, &tmpl, signer.Cert, tmpl.PublicKey, signer.Key)
		must.OK(t, err)
		wrong, err := x509.ParseCertificate(der)
		must.OK(t, err)
		if err := p.Extend(wrong); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
	if now, err := p.ReadLeaf(); err != nil || !now.Equal(old) {
		t.Fatalf("a refused certificate has changed the file: %v", err)
	}

	must.OK(t, p.Extend(next))
	if now, err := (Paths{p.CA, p.Key, p.Key}).ReadLeaf(); err != nil || !now.Equal(next) {
		t.Errorf("the file behind the link lacks the new certificate or its key: %v", err)
	}
	if st, err := os.Stat(p.Key); err != nil || st.Mode().Perm() != 0o640 {
		t.Errorf("mode: %v, %v", st, err)
	}
	if _, err := other.Renew(old); err == nil {
		t.Error("an authority has renewed the certificate of another one")
	}
}
