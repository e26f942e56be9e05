package web

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/site"
	"colod/internal/certs"
	"colod/internal/test/must"
)

func TestTokensExpire(t *testing.T) {
	now := time.Now().UTC().Truncate(time.Second)
	past, future := now.Add(-time.Second), now.Add(time.Hour)
	for _, role := range []Role{Read, metricsOnly} {
		stored, storedLine := makeToken(t, "stored", role)
		valid, validLine := makeToken(t, "valid", role)
		ended, endedLine := makeToken(t, "ended", role)
		_, nextLine := makeToken(t, "ended", role)
		tokens := NewTokens(tokensFile(t, AddEnd(nextLine, future)), tokensFile(t, storedLine, AddEnd(validLine, future), AddEnd(endedLine, past)))
		h := NewRemote(tokens).Guard(echo)
		for token, want := range map[string]string{stored: "stored " + role.String(), valid: "valid " + role.String(), ended: "the token ended expired on"} {
			w := serve(h, request("GET", "https://a/metrics", "Authorization", "Bearer "+token))
			if !strings.Contains(w.Body.String(), want) || (w.Code == http.StatusUnauthorized) != (token == ended) {
				t.Errorf("%d %s, want %q", w.Code, w.Body, want)
			}
		}
		if got, want := tokens.ListEnds(), map[string]time.Time{"valid": future, "ended": past}; !maps.EqualFunc(got, want, time.Time.Equal) {
			t.Errorf("the ends are %v, want %v", got, want)
		}
	}
	_, line := makeToken(t, "a", Read)
	if _, err := parseTokens("tokens", []byte(line+" tomorrow")); err == nil {
		t.Error("a token whose end cannot be read is accepted")
	}
}

// requestAs returns a request whose caller has shown a certificate with the role operate.
func requestAs(t *testing.T, ca *certs.Authority, name string, header ...string) *http.Request {
	t.Helper()
	issued, err := ca.IssueClient(name, RoleURI(Operate), time.Hour)
	must.OK(t, err)
	pair, err := tls.X509KeyPair(issued.CertPEM, issued.KeyPEM)
	must.OK(t, err)
	r := request("GET", "https://a/v1/cluster", header...)
	r.TLS.VerifiedChains = [][]*x509.Certificate{{pair.Leaf, ca.Cert}}
	return r
}

func trust(all ...*certs.Authority) func() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range all {
		pool.AddCert(ca.Cert)
	}
	return func() *x509.CertPool { return pool }
}

func TestRevokedCertificate(t *testing.T) {
	ca, err := certs.NewAuthority("test", time.Hour)
	must.OK(t, err)
	token, line := makeToken(t, "alice", Read)
	revoked := tokensFile(t, line, site.NameRevocation("alice")+" revoked", site.NameRevocation("Jörg M/2")+" revoked")
	for _, tt := range []struct {
		site string
		r    *http.Request
		code int
		body string
	}{
		{revoked, requestAs(t, ca, "bob"), 200, "bob operate"},
		{revoked, requestAs(t, ca, "alice"), 401, "are revoked"},
		{revoked, requestAs(t, ca, "Jörg M/2"), 401, "are revoked"},
		{revoked, requestAs(t, ca, "alice", "Authorization", "Bearer "+token), 200, "alice read"},
		{revoked + ".missing", requestAs(t, ca, "alice"), 200, "alice operate"},
		{tokensFile(t, "nonsense"), requestAs(t, ca, "alice"), 401, "cannot read which"},
	} {
		g := NewRemote(NewTokens("", tt.site))
		g.authority = trust(ca)
		if w := serve(g.Guard(echo), tt.r); w.Code != tt.code || !strings.Contains(w.Body.String(), tt.body) {
			t.Errorf("%d %s, want %d %s", w.Code, w.Body, tt.code, tt.body)
		}
	}
}

// TestCertificateOfTheWitness: only a certificate that etcd would refuse has a role, also while
// both authorities are in api.client_ca.
func TestCertificateOfTheWitness(t *testing.T) {
	shared, err := certs.NewAuthority("test", time.Hour)
	must.OK(t, err)
	own, err := certs.NewAuthority("test", time.Hour)
	must.OK(t, err)
	path := filepath.Join(t.TempDir(), "ca.pem")
	must.OK(t, shared.Save(path, path+".key"))
	token, line := makeToken(t, "alice", Read)
	for _, tt := range []struct {
		witnessCA string
		r         *http.Request
		code      int
		body      string
	}{
		{path, requestAs(t, shared, "alice"), 401, "also the witness's"},
		{path, requestAs(t, shared, "alice", "Authorization", "Bearer "+token), 200, "alice read"},
		{path, requestAs(t, own, "alice"), 200, "alice operate"},
		{path + ".missing", requestAs(t, own, "alice"), 401, "cannot read the authority"},
	} {
		g := NewRemote(NewTokens(tokensFile(t, line), ""))
		g.authority, g.witnessCA = trust(shared, own), tt.witnessCA
		if w := serve(g.Guard(echo), tt.r); w.Code != tt.code || !strings.Contains(w.Body.String(), tt.body) {
			t.Errorf("%d %s, want %d %s", w.Code, w.Body, tt.code, tt.body)
		}
	}
}
