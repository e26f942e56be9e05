package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"colod/cmd/internal/admin/setup"
	"colod/internal/certs"
	"colod/internal/test/must"
)

// TestTakesOffer: the running witness shows the certificate that a host has left in etcd, and the
// daemon's side sees a request for a host until it is answered.
func TestTakesOffer(t *testing.T) {
	h := newHosts(t, "a")
	r, end := h.join(t, t.TempDir())
	defer end()
	files, err := certs.Open(h.files.CA, h.files.Cert, h.files.Key)
	must.OK(t, err)
	conf := &tls.Config{RootCAs: files.Now().Pool, Certificates: []tls.Certificate{files.Now().Cert}}
	shown := func() *x509.Certificate {
		conn, err := (&tls.Dialer{NetDialer: &net.Dialer{Timeout: time.Minute}, Config: conf}).DialContext(t.Context(), "tcp", strings.TrimPrefix(r.Endpoint(), "https://"))
		must.OK(t, err)
		defer conn.Close()
		return conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{r.Endpoint()}, TLS: conf, Logger: zap.NewNop()})
	must.OK(t, err)
	defer client.Close()

	dir := filepath.Join(filepath.Dir(h.files.CA), "ca")
	a, err := certs.LoadAuthority(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	must.OK(t, err)
	old := shown()
	time.Sleep(time.Until(old.NotAfter.Add(time.Second - certs.DefaultNodeValidity))) // ends are whole seconds
	next, err := a.Renew(old)
	must.OK(t, err)
	_, err = client.Put(t.Context(), setup.OfferKey(old), string(next.Raw))
	must.OK(t, err)
	for limit := time.Now().Add(time.Minute); !shown().Equal(next); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatal("the witness still shows its old certificate")
		}
	}

	daemon := h.arbiter(t, r.Endpoint())
	for _, value := range []string{certs.RenewalAsked, "[]"} {
		_, err = client.Put(t.Context(), certs.RenewalKey("/colod", "b"), value)
		must.OK(t, err)
		if request, err := daemon.ReadRenewalRequest(t.Context(), "b"); err != nil || (request != 0) != (value == certs.RenewalAsked) {
			t.Errorf("with %q: request %d, %v", value, request, err)
		}
	}
}
