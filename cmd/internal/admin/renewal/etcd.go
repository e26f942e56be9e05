package renewal

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/witness/etcd"
	"colod/internal/certs"
	"colod/internal/util/bounded"
)

// This file connects to etcd, which is the witness, and renews the certificates of its members. A
// host leaves a renewed certificate under a key in etcd, and the member installs it from there
// (setup.FollowOffers).

// requestTimeout bounds one request to etcd.
const requestTimeout = 5 * time.Second

// pollEvery is how often a host looks whether another machine has done its part.
const pollEvery = 500 * time.Millisecond

// site is a host's connection to etcd, through which it reaches the site's other machines.
type site struct {
	*Host
	*clientv3.Client
	tls    *tls.Config
	prefix string
}

// connect fails unless a member of etcd completes a handshake. etcd's client would only report a
// timeout.
func (h *Host) connect(ctx context.Context) (*site, error) {
	e := h.Config.Arbiter.Etcd
	if e == nil {
		return nil, errors.New("the witness is not etcd")
	}
	conf, err := loadTLS(certs.Paths{CA: e.CA, Cert: e.Cert, Key: e.Key})
	if err != nil {
		return nil, err
	}
	conf.ServerName = e.ServerName
	s := &site{Host: h, tls: conf, prefix: cmp.Or(strings.TrimSuffix(e.Prefix, "/"), etcd.DefaultPrefix)}
	reached := false
	for _, endpoint := range e.Endpoints {
		_, failure := s.fetchCertificate(ctx, endpoint)
		if start, early := findLaterStart(failure); early {
			// The member must be reached to get a new certificate. Its present one is verified as
			// of its start, so one that has expired is still refused.
			conf.Time = func() time.Time { return start }
			_, failure = s.fetchCertificate(ctx, endpoint)
		}
		reached, err = reached || failure == nil, failure
	}
	if !reached {
		return nil, err
	}
	s.Client, err = newClient(ctx, e.Endpoints, conf)
	return s, err
}

// findLaterStart returns the start of a certificate that a handshake has refused as not valid yet.
func findLaterStart(err error) (start time.Time, early bool) {
	var invalid x509.CertificateInvalidError
	if !errors.As(err, &invalid) || invalid.Reason != x509.Expired || certs.NotYet(invalid.Cert) == "" {
		return time.Time{}, false
	}
	return invalid.Cert.NotBefore, true
}

// loadTLS returns a configuration that shows the certificate which the files hold at each
// handshake.
func loadTLS(paths certs.Paths) (*tls.Config, error) {
	files, err := certs.Open(paths.CA, paths.Cert, paths.Key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		RootCAs: files.Now().Pool, MinVersion: tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			_, _ = files.Reload() // the last good ones are used
			return &files.Now().Cert, nil
		},
	}, nil
}

func newClient(ctx context.Context, endpoints []string, conf *tls.Config) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: conf, Context: ctx, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithNoProxy()}})
}

// fetchCertificate returns the valid certificate that a member of etcd shows, and has the key of.
// An expired one is not renewed: its key may be on a machine that was thrown away long ago.
func (s *site) fetchCertificate(ctx context.Context, endpoint string) (*x509.Certificate, error) {
	m, err := s.probe(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	return m.cert, nil
}

// member is what a member of etcd shows in a handshake.
type member struct {
	cert    *x509.Certificate
	trusted [][]byte // subjects of the authorities whose clients it admits
}

func (s *site) probe(ctx context.Context, endpoint string) (*member, error) {
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m, conf := &member{}, s.tls.Clone()
	conf.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		m.trusted = request.AcceptableCAs
		return s.tls.GetClientCertificate(request)
	}
	conn, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", u.Host)
	if invalid := (x509.CertificateInvalidError{}); errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		return nil, fmt.Errorf("etcd at %s: %w; check this host's clock, then give the witness a new certificate with colod setup --witness", endpoint, err)
	}
	if err != nil {
		return nil, fmt.Errorf("etcd at %s: %w", endpoint, err)
	}
	defer conn.Close()
	m.cert = conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
	return m, nil
}

func (s *site) get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := s.Get(ctx, key, opts...)
	if err != nil {
		return nil, fmt.Errorf("read %s in etcd: %w", key, err)
	}
	return res, nil
}

func (s *site) put(ctx context.Context, key, value string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := s.Put(ctx, key, value); err != nil {
		return fmt.Errorf("write %s in etcd: %w", key, err)
	}
	return nil
}

// renewWitnesses leaves a renewed certificate for each member of etcd, and waits until it shows it.
func (s *site) renewWitnesses(ctx context.Context, now bool) (results []Result) {
	for _, endpoint := range s.Config.Arbiter.Etcd.Endpoints {
		r := Result{Machine: endpoint, Certificate: "witness"}
		old, err := s.fetchCertificate(ctx, endpoint)
		if err != nil {
			if now {
				results = append(results, r.fail(err))
			}
			continue
		}
		r.Machine = cmp.Or(old.Subject.CommonName, endpoint)
		results = append(results, s.renew(r, old, now, func(next *x509.Certificate) error {
			if err := s.put(ctx, setup.OfferKey(old), string(next.Raw)); err != nil {
				return err
			}
			if bounded.PollFor(ctx, s.Wait, pollEvery, func() (bool, error) {
				shown, err := s.fetchCertificate(ctx, endpoint)
				return err == nil && certs.IsLonger(shown, old), nil
			}) != nil {
				if certs.NotYet(old) != "" { // Debian's etcd then refuses the program that installs certificates there
					return errors.New("the witness has not installed its new certificate: run colod setup --witness")
				}
				return errors.New("the witness has not installed its new certificate. See the log of colod-witness there. For Debian's etcd, run: colod setup --witness --witness-ssh " + r.Machine)
			}
			return nil
		}))
	}
	return results
}

// RestartStatus is the exit status with which colod cert follow has systemd restart etcd.
const RestartStatus = 75

// Follow is setup.FollowOffers for the etcd at endpoint, which runs on this machine with these
// files.
func Follow(ctx context.Context, endpoint string, files certs.Paths, logf func(string, ...any)) (restart bool, err error) {
	conf, err := loadTLS(files)
	if err != nil {
		return false, err
	}
	client, err := newClient(ctx, []string{endpoint}, conf)
	if err != nil {
		return false, err
	}
	defer client.Close()
	return setup.FollowOffers(ctx, client, files, nil, logf), nil
}
