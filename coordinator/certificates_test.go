package coordinator

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/peer"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// preambleSize is what a connection begins with, before TLS.
const preambleSize = 16

// issued makes the certificate of a host, with any validity.
func issued(t *testing.T, ca *certs.Authority, name string, from, to time.Time) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must.OK(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotBefore: from, NotAfter: to,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca.Cert, key.Public(), ca.Key)
	must.OK(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// writeTrust writes the certificate files of a host. The authority from issues its certificate, and
// the host trusts the authorities in trust.
func (p *testPair) writeTrust(host string, from *certs.Authority, trust ...*certs.Authority) {
	p.T.Helper()
	p.WriteCerts(host, host, from)
	var all []byte
	for _, a := range trust {
		all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.Cert.Raw})...)
	}
	must.OK(p.T, os.WriteFile(filepath.Join(p.Dir, host, "tls", "ca.pem"), all, 0o600))
}

// writeIssued gives a host a certificate that issued has made.
func (p *testPair) writeIssued(host string, c tls.Certificate) {
	p.T.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	must.OK(p.T, err)
	for name, b := range map[string]*pem.Block{"node.pem": {Type: "CERTIFICATE", Bytes: c.Certificate[0]}, "node.key": {Type: "PRIVATE KEY", Bytes: key}} {
		must.OK(p.T, os.WriteFile(filepath.Join(p.Dir, host, "tls", name), pem.EncodeToMemory(b), 0o600))
	}
}

// TestRefusedCertificates: a host is refused if its certificate has expired, is from another
// authority, or belongs to another host. That holds whichever host connects, and both sides log the
// reason.
func TestRefusedCertificates(t *testing.T) {
	t.Parallel()
	foreign, err := certs.NewAuthority("foreign", time.Hour)
	must.OK(t, err)
	now := time.Now()
	for _, c := range []struct {
		name       string
		foreign    bool
		host       string
		from, to   time.Time
		dialed     string // what the host that accepts the connection logs
		dialer     string // what the refused one is told then
		dials      string // what the host that connects logs
		refusedOne string // what the refused one is told then
	}{
		{
			name: "expired", host: "b", from: now.Add(-2 * time.Hour), to: now.Add(-time.Hour),
			dialed: "certificate has expired", dialer: "refuses this host's certificate as expired",
			dials: "renew the other host's certificate", refusedOne: "refuses this host's certificate",
		},
		{
			name: "not valid yet", host: "b", from: now.Add(time.Hour), to: now.Add(2 * time.Hour),
			dialed: "certificate has expired or is not yet valid", dialer: "refuses this host's certificate as expired",
			dials: "renew the other host's certificate", refusedOne: "refuses this host's certificate",
		},
		{
			name: "another authority", foreign: true, host: "b", from: now.Add(-time.Hour), to: now.Add(time.Hour),
			dialed: "unknown authority", dialer: "does not trust the authority of this host's certificate",
			dials: "from another authority", refusedOne: "refuses this host's certificate",
		},
		{
			name: "another node", host: "z", from: now.Add(-time.Hour), to: now.Add(time.Hour),
			dialed: `is for host \"z\"`, dialer: "refuses this host's certificate",
			dials: "a different host than the expected one answers", refusedOne: "refuses this host's certificate",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newTestPair(t)
			ca := p.CA
			if c.foreign {
				ca = foreign
			}
			trusted := x509.NewCertPool()
			trusted.AddCert(p.CA.Cert)
			bad := issued(t, ca, c.host, c.from, c.to)

			// Host a connects to b's address, where the bad certificate answers.
			ln, err := net.Listen("tcp", p.Addr["b"])
			must.OK(t, err)
			defer ln.Close()
			told := make(chan error, 1)
			go func() {
				defer close(told)
				conn, err := ln.Accept()
				if err != nil {
					told <- err
					return
				}
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(patience))
				if _, err := io.ReadFull(conn, make([]byte, preambleSize)); err != nil {
					told <- err
					return
				}
				s := tls.Server(conn, &tls.Config{
					MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{bad}, ClientCAs: trusted, ClientAuth: tls.RequireAndVerifyClientCert,
				})
				told <- certs.Explain(s.Handshake())
			}()
			a := p.start("a")
			if err := <-told; err == nil || !strings.Contains(err.Error(), c.refusedOne) {
				t.Errorf("the one that a connected to is told %v, want %q", err, c.refusedOne)
			}
			must.Come(t, "a word of the node that connects", func() bool {
				return strings.Contains(a.log.String(), "no ctl connection") && strings.Contains(a.log.String(), c.dials)
			})
			ln.Close()

			// A client with the bad certificate connects to host a.
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			raw, err := peer.Dial(ctx, p.Addr["a"], peer.ClassCtl, false)
			must.OK(t, err)
			defer raw.Close()
			_ = raw.SetDeadline(time.Now().Add(patience))
			conn := tls.Client(raw, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{bad}, RootCAs: trusted, ServerName: "a",
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &bad, nil }})
			if err = conn.HandshakeContext(ctx); err == nil {
				// with TLS 1.3 the refusal comes after the client's handshake
				_, err = conn.Read(make([]byte, 1))
			}
			if err = certs.Explain(err); err == nil || !strings.Contains(err.Error(), c.dialer) {
				t.Errorf("the one that connected is told %v, want %q", err, c.dialer)
			}
			must.Come(t, "a word of the node that was connected to", func() bool {
				return strings.Contains(a.log.String(), "connection refused") && strings.Contains(a.log.String(), c.dialed)
			})
		})
	}
}

// TestAuthorityReplaced: the authority is replaced in two steps, first the trust, then
// the certificates, and at no time do connections end or fail to be made.
func TestAuthorityReplaced(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	b := p.start("b")
	p.protected("a", "b")
	next, err := certs.NewAuthority("next", time.Hour)
	must.OK(t, err)
	used := func() int {
		const say = "new certificates are in use"
		return min(strings.Count(a.log.String(), say), strings.Count(b.log.String(), say))
	}
	step := func(what string, from *certs.Authority, trust ...*certs.Authority) {
		t.Helper()
		before := used()
		for _, n := range []string{"a", "b"} {
			p.writeTrust(n, from, trust...)
		}
		hangUpSelf(t)
		must.Come(t, what, func() bool { return used() > before })
		p.protected("a", "b")
	}
	step("trust in both", p.CA, p.CA, next)
	step("certificates of the new one", next, p.CA, next)
	step("trust in the new one alone", next, next)
	if st := p.await("a", "status", func(api.PairStatus) bool { return true }); st.Generation != 2 {
		t.Errorf("generation %d: the change broke something", st.Generation)
	}
	p.hosts["b"].stop(t)
	p.awaitState("a", "solo", "speaker")
	p.start("b") // over connections of the new authority
	p.protected("a", "b")
}

// TestUnusableCertificatesInStatus: a host keeps running with its old certificates when the new
// files cannot be used, and also starts with the old ones. Its status says so until the files are
// repaired.
func TestUnusableCertificatesInStatus(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	foreign, err := certs.NewAuthority("foreign", time.Hour)
	must.OK(t, err)
	is := func(state, reason string) func() bool {
		return func() bool {
			st, err := a.client.Status(t.Context())
			return err == nil && slices.ContainsFunc(st.Supervision, func(s api.SupervisedPart) bool {
				return s.Part == "certificate" && s.State == state && strings.Contains(s.Reason, reason)
			})
		}
	}
	must.Come(t, "the certificate is right", is("ok", ""))
	p.writeTrust("a", foreign, p.CA)
	hangUpSelf(t)
	must.Come(t, "files that cannot be used", is("failed", "uses the last good certificates"))
	a.stop(t)
	a = p.start("a")
	p.await("a", "protection after a restart", func(s api.PairStatus) bool { return s.State == "protected" })
	must.Come(t, "files that cannot be used after a restart", is("failed", "uses the last good certificates"))
	p.writeTrust("a", p.CA, p.CA)
	hangUpSelf(t)
	must.Come(t, "files that can be used", is("ok", ""))
}

// TestExpiresWhileProtected: a VM stays protected when a certificate expires. When the VM has to be
// copied again, the primary's status says which certificate to renew, and the renewal helps.
func TestExpiresWhileProtected(t *testing.T) {
	need.Time(t)
	p := newTestPair(t)
	end := time.Now().Add(10 * time.Second)
	p.writeIssued("b", issued(t, p.CA, "b", end.Add(-time.Minute), end))
	p.start("a")
	b := p.start("b")
	p.protected("a", "b")
	must.Come(t, "the certificate has expired", func() bool { return time.Now().After(end) })
	p.protected("a", "b")
	if err := b.daemon.checkCertificate(t.Context()); !errors.As(err, new(certs.ExpiryError)) || !strings.Contains(err.Error(), "expired on") {
		t.Errorf("the status of b says %v", err)
	}
	p.QEMU("b").Die("signal: killed")
	p.await("a", "the cure", func(s api.PairStatus) bool {
		return s.State == "solo" && strings.Contains(s.Reason, "renew the other host's certificate with colod cert renew")
	})
	p.writeTrust("b", p.CA, p.CA)
	hangUpSelf(t)
	p.protected("a", "b")
}

// TestStartWithUntimelyCertificate: a host's clock is wrong when colod starts, or nobody has
// renewed the certificate. The VM runs anyway, and the status names the fix. With a valid
// certificate the VM is protected.
func TestStartWithUntimelyCertificate(t *testing.T) {
	for _, c := range []struct {
		name     string
		from, to time.Duration
		want     string
	}{
		{"expired", -time.Minute, -time.Second, "colod cert renew"},
		{"not valid yet", 30 * time.Minute, 50 * time.Minute, "set the clock"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newTestPair(t)
			p.writeIssued("a", issued(t, p.CA, "a", time.Now().Add(c.from), time.Now().Add(c.to)))
			a := p.start("a")
			p.start("b")
			p.awaitState("a", "solo", "speaker")
			if err := a.daemon.checkCertificate(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("the status says %v, want %q", err, c.want)
			}
			p.writeTrust("a", p.CA, p.CA)
			hangUpSelf(t)
			p.protected("a", "b")
		})
	}
}

// TestCertificateErrors: a reading between the copies of certificate and key is
// no error in the log; files that stay wrong are, once.
func TestCertificateErrors(t *testing.T) {
	t.Parallel()
	key, name := errors.New("private key does not match"), errors.New("not for this node")
	var errs certErrors
	for _, step := range []struct {
		what  string
		err   error
		asked bool
		want  bool
	}{
		{"the certificate is new, the key is not", key, false, false},
		{"both are new", nil, false, false},
		{"the next certificate is new, the key is not", key, false, false},
		{"still not", key, false, true},
		{"logged already", key, false, false},
		{"another error", name, false, false},
		{"asked for", name, true, true},
		{"logged when it was asked for", name, false, false},
		{"asked for again", name, true, true},
	} {
		if got := errs.report(step.err, step.asked); got != step.want {
			t.Errorf("%s: logged %v, want %v", step.what, got, step.want)
		}
	}
}
