package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"colod/coordinator/config"
	"colod/internal/admin/renewal"
	"colod/internal/admin/setup"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/util/atomicfile"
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

// TestRenewsEarlyCertificate: colod cert renew reaches a witness whose certificate is not valid yet.
func TestRenewsEarlyCertificate(t *testing.T) {
	h, home := newHosts(t, "a"), t.TempDir()
	r, end := h.join(t, home)
	defer end()
	dir := filepath.Join(filepath.Dir(h.files.CA), "ca")
	a, err := certs.LoadAuthority(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	must.OK(t, err)
	member := ""
	must.OK(t, filepath.WalkDir(home, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == filepath.Base(new(site).member()) {
			member = path
		}
		return err
	}))
	text, err := os.ReadFile(member)
	must.OK(t, err)
	block, key := pem.Decode(text)
	c, err := x509.ParseCertificate(block.Bytes)
	must.OK(t, err)
	c.NotBefore, c.NotAfter = c.NotBefore.Add(9*time.Hour), c.NotAfter.Add(9*time.Hour)
	block.Bytes, err = x509.CreateCertificate(rand.Reader, c, a.Cert, c.PublicKey, a.Key)
	must.OK(t, err)
	must.OK(t, atomicfile.Rewrite(member, append(pem.EncodeToMemory(block), key...)))

	own := config.TLS{CA: h.files.CA, Cert: h.files.Cert, Key: h.files.Key}
	etcd := &config.EtcdArbiter{Endpoints: []string{r.Endpoint()}, CA: own.CA, Cert: own.Cert, Key: own.Key}
	host := renewal.Host{CADir: dir, Wait: time.Minute, Config: &config.Config{Node: "a", TLS: own, Arbiter: config.Arbiter{Etcd: etcd}}}
	results, err := host.RenewAll(t.Context())
	must.OK(t, err)
	now, err := certs.Paths{CA: own.CA, Cert: member, Key: member}.ReadLeaf()
	if must.OK(t, err); !renewal.Complete(results) || certs.NotYet(now) != "" {
		t.Errorf("%+v; the witness's certificate starts at %v", results, now.NotBefore)
	}
}
