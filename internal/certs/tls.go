package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"colod/internal/util/termsafe"
)

// Identity is a host's certificate together with the authority it trusts. It can be read again
// while connections are made and served: existing connections keep the certificates with which they
// were made. Safe for use by many goroutines.
type Identity struct {
	Host string // the name in the certificate
	*Files
}

// Load reads a host's identity and checks it as the other host will: signed by the authority and
// made for host. The certificate need not be valid now, unless it replaces another one, because
// hosts start with a wrong clock until they have asked for the time, and an unprotected VM is
// better than none.
func Load(caPath, certPath, keyPath, host string) (*Identity, error) {
	return LoadKept(caPath, certPath, keyPath, "", host)
}

// LoadKept is Load with a file for the last identity that could be used; see OpenKept.
func LoadKept(caPath, certPath, keyPath, kept, host string) (*Identity, error) {
	var f *Files
	f, err := open(caPath, certPath, keyPath, kept, func(m *Material) error {
		at := time.Now()
		if f == nil {
			at = nearest(m.Cert.Leaf, at)
		}
		return verify(m.Cert.Leaf, m.Pool, host, at)
	})
	if err != nil {
		return nil, err
	}
	return &Identity{Host: host, Files: f}, nil
}

// nearest is the time nearest to t at which a certificate is valid.
func nearest(c *x509.Certificate, t time.Time) time.Time {
	switch {
	case t.Before(c.NotBefore):
		return c.NotBefore
	case t.After(c.NotAfter):
		return c.NotAfter
	}
	return t
}

func verify(leaf *x509.Certificate, pool *x509.CertPool, host string, at time.Time) error {
	if !slices.Contains(leaf.DNSNames, host) {
		return fmt.Errorf("it is for %s, not for host %q; make one with colod cert host %s", termsafe.List(leaf.DNSNames), host, host)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: pool, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
			return err
		}
	}
	return nil
}

// Expires is when the certificate ends.
func (id *Identity) Expires() time.Time { return id.Now().Cert.Leaf.NotAfter }

// Client is the TLS configuration for a connection to the host named peer, with what the files held
// when they were last read.
func (id *Identity) Client(peer string) *tls.Config {
	m := id.Now()
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{m.Cert},
		RootCAs:                m.Pool,
		ServerName:             peer,
		SessionTicketsDisabled: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			return checkName(cs, []string{peer})
		},
	}
}

// Server is the TLS configuration for accepting connections from the hosts named in peers.
func (id *Identity) Server(peers []string) *tls.Config {
	m := id.Now()
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{m.Cert},
		ClientCAs:              m.Pool,
		ClientAuth:             tls.RequireAndVerifyClientCert,
		SessionTicketsDisabled: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			return checkName(cs, peers)
		},
	}
}

func checkName(cs tls.ConnectionState, peers []string) error {
	name, err := PeerName(cs)
	if err != nil {
		return err
	}
	if !slices.Contains(peers, name) {
		return fmt.Errorf("peer's certificate is for host %q, which is not expected here (expected: %s)", name, termsafe.List(peers))
	}
	return nil
}

// PeerName is the host's name in the peer's verified certificate: its only DNS name.
func PeerName(cs tls.ConnectionState) (string, error) {
	if len(cs.PeerCertificates) == 0 {
		return "", errors.New("peer gave no certificate")
	}
	names := cs.PeerCertificates[0].DNSNames
	if len(names) != 1 {
		return "", fmt.Errorf("peer's certificate must name one host, and it names %s", termsafe.List(names))
	}
	return names[0], nil
}

// Explain adds the fix to an error of a handshake between hosts. A refusal by the other side
// arrives as an alert, which says little.
func Explain(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	dial := new(net.OpError)
	if e := net.Error(nil); errors.As(err, &e) && e.Timeout() && !(errors.As(err, &dial) && dial.Op == "dial") {
		return fmt.Errorf("%w; a connection was made, but large packets may be lost: does the network between the hosts carry frames as large as the MTU of their network cards?"+
			" `ping -M do -s 8972 ADDRESS` tests an MTU of 9000, and -s 1472 one of 1500", err)
	}
	for _, c := range []struct{ seen, cure string }{
		{"remote error: tls: expired certificate", "the other host refuses this host's certificate as expired or not valid yet: run colod cert renew here, and there if that does not help, or set the clocks"},
		{"remote error: tls: unknown certificate authority", "the other host does not trust the authority of this host's certificate: both need the same tls.ca"},
		{"remote error: tls: bad certificate", "the other host refuses this host's certificate; its log has the cause: the certificate must be signed by the other's tls.ca, valid now, and name a host that the other one expects"},
		{"certificate has expired or is not yet valid", "renew the other host's certificate with colod cert renew there, and run that here too if the authority is not valid yet, or set the clocks"},
		{"certificate signed by unknown authority", "the other host's certificate is from another authority: both need the same tls.ca"},
		{"certificate is valid for", "a different host than the expected one answers: check the addresses, and each host's tls.cert"},
	} {
		if strings.Contains(text, c.seen) {
			return fmt.Errorf("%w; %s", err, c.cure)
		}
	}
	return err
}
