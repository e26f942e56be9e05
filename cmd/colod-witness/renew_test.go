package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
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
	time.Sleep(time.Until(old.NotAfter.Add(time.Second - certs.DefaultHostValidity))) // ends are whole seconds
	next, err := a.Renew(old)
	must.OK(t, err)
	_, err = client.Put(t.Context(), setup.OfferKey(old), string(next.Raw))
	must.OK(t, err)
	for limit := time.Now().Add(time.Minute); !shown().Equal(next); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatal("the witness still shows its old certificate")
		}
	}

	daemon := h.witness(t, r.Endpoint())
	for _, value := range []string{certs.RenewalAsked, "[]"} {
		_, err = client.Put(t.Context(), certs.RenewalKey("/colod", "b"), value)
		must.OK(t, err)
		if request, err := daemon.ReadRenewalRequest(t.Context(), "b"); err != nil || (request != 0) != (value == certs.RenewalAsked) {
			t.Errorf("with %q: request %d, %v", value, request, err)
		}
	}
}

// TestTakesSuccessor: the running witness changes to a new authority, and keeps its records and the
// token of its cluster. A client that the former authority has admitted loses its connection.
func TestTakesSuccessor(t *testing.T) {
	h, dir := newHosts(t, "a"), t.TempDir()
	r, end := h.join(t, dir)
	defer end()
	s, err := choose(dir, "a")
	must.OK(t, err)
	token, err := s.token()
	must.OK(t, err)
	former := h.witness(t, r.Endpoint())
	_, err = former.Swap(t.Context(), witness.Record{}, record(1))
	must.OK(t, err)

	caDir := filepath.Join(filepath.Dir(h.files.CA), "ca")
	old, err := certs.LoadAuthority(filepath.Join(caDir, "ca.pem"), filepath.Join(caDir, "ca.key"))
	must.OK(t, err)
	next, err := old.NewSuccessor()
	must.OK(t, err)
	member, err := s.certificate()
	must.OK(t, err)
	cert, err := next.Reissue(member.Leaf, member.Leaf.PublicKey)
	must.OK(t, err)
	signed, err := old.Sign(setup.SuccessorPurpose, setup.Successor{Authority: next.Cert.Raw, Cert: cert, Alone: true})
	must.OK(t, err)
	files, err := certs.Open(h.files.CA, h.files.Cert, h.files.Key)
	must.OK(t, err)
	conf := &tls.Config{RootCAs: files.Now().Pool, Certificates: []tls.Certificate{files.Now().Cert}}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{r.Endpoint()}, TLS: conf, Logger: zap.NewNop()})
	must.OK(t, err)
	defer client.Close()
	_, err = client.Put(t.Context(), setup.SuccessorKey(member.Leaf), string(signed))
	must.OK(t, err)

	at := func(name string) string { return filepath.Join(caDir, "next", name) }
	host, err := next.Issue("b", 0)
	must.OK(t, err)
	must.OK(t, errors.Join(next.Save(at("ca.pem"), at("ca.key")), host.Save(at("b.pem"), at("b.key"))))
	h.files = etcd.TLS{CA: at("ca.pem"), Cert: at("b.pem"), Key: at("b.key")}
	if got, err := h.witness(t, r.Endpoint()).Get(t.Context(), "guest1"); err != nil || got.Generation != 1 {
		t.Fatalf("with the new authority: %v, %v", got, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // silence and a refusal are the same here
	defer cancel()
	if got, err := former.Get(ctx, "guest1"); err == nil {
		t.Errorf("the former authority still reads %v", got)
	}
	s, err = choose(dir, "a")
	if must.OK(t, err); s.Token != token {
		t.Errorf("the token has changed from %s to %q", token, s.Token)
	}
}

// TestNoBackupOfOwnKeys: the key by which a witness announces itself causes no backup, which
// colod-witness restore would choose after a loss of the data.
func TestNoBackupOfOwnKeys(t *testing.T) {
	h := newHosts(t, "a")
	r, end := h.join(t, t.TempDir())
	defer end()
	files, err := certs.Open(h.files.CA, h.files.Cert, h.files.Key)
	must.OK(t, err)
	conf := &tls.Config{RootCAs: files.Now().Pool, Certificates: []tls.Certificate{files.Now().Cert}}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{r.Endpoint()}, TLS: conf, Logger: zap.NewNop()})
	must.OK(t, err)
	defer client.Close()
	must.Come(t, "the witness's own key", func() bool {
		res, err := client.Get(t.Context(), "", clientv3.WithPrefix())
		return err == nil && res.Count > 0
	})
	client.Maintenance = atEndpoint{client.Maintenance, r.Endpoint()}
	k := &keeper{site: &site{dir: t.TempDir()}, client: client, now: time.Now}
	checkBackups := func(want int) {
		t.Helper()
		must.OK(t, k.backup(t.Context()))
		if all, err := k.backups(); err != nil || len(all) != want {
			t.Fatalf("backups: %v, %v; want %d", all, err, want)
		}
	}
	checkBackups(0)
	_, err = h.witness(t, r.Endpoint()).Swap(t.Context(), witness.Record{}, record(1))
	must.OK(t, err)
	checkBackups(1)
}

// atEndpoint gives a client's Status the endpoint that the witness's own client does not need.
type atEndpoint struct {
	clientv3.Maintenance
	endpoint string
}

func (m atEndpoint) Status(ctx context.Context, _ string) (*clientv3.StatusResponse, error) {
	return m.Maintenance.Status(ctx, m.endpoint)
}
