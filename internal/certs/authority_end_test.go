package certs

import (
	"crypto/tls"
	"testing"
	"time"

	"colod/internal/test/must"
)

func TestRenewalEndsWithTheAuthority(t *testing.T) {
	a, err := NewAuthority("ours", 24*time.Hour)
	must.OK(t, err)
	n, err := a.Issue("a", time.Hour)
	must.OK(t, err)
	pair, err := tls.X509KeyPair(n.CertPEM, n.KeyPEM)
	must.OK(t, err)
	next, err := a.Renew(pair.Leaf)
	if must.OK(t, err); !next.NotAfter.Equal(a.Cert.NotAfter) {
		t.Errorf("the certificate ends at %v, and its authority at %v", next.NotAfter, a.Cert.NotAfter)
	}
}
