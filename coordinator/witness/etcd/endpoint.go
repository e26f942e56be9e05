package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync/atomic"
	"time"

	"colod/internal/certs"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/stats"
)

// This file makes the gRPC connection to one etcd member: its options, its TLS credentials, and the
// hook that notes whether a request was sent.

// Connection parameters. A member that comes back is to be noticed within a second or two, as a
// VM's output may be blocked until then; gRPC's own backoff grows to two minutes.
const (
	backoffMin = 100 * time.Millisecond
	backoffMax = 1500 * time.Millisecond
	connectMin = 3 * time.Second
	// etcd refuses pings that come more often than every 5 s (--grpc-keepalive-min-time).
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
)

// endpoint is one etcd member, with a client of its own. So ask, and not gRPC's balancer, decides
// which member is asked and when the next one is.
type endpoint struct {
	index  int    // in Witness.endpoints
	place  *place // the member's present URL
	client *clientv3.Client
	kv     clientv3.KV
}

// checkEndpoint refuses a URL that has more or less than scheme, host and port, or whose scheme
// does not fit plain, which is Config.Plain.
func checkEndpoint(e string, plain bool) error {
	u, err := url.Parse(e)
	switch {
	case err != nil:
		return fmt.Errorf("endpoint %q is not a URL: %w", e, err)
	case u.Scheme != "https" && u.Scheme != "http":
		return fmt.Errorf("endpoint %q: write https://host:port", e)
	case u.Hostname() == "" || u.Port() == "" || (u.Path != "" && u.Path != "/") || u.RawQuery != "" || u.User != nil:
		return fmt.Errorf("endpoint %q: write https://host:port and nothing else", e)
	case u.Scheme == "http" && !plain:
		return fmt.Errorf("endpoint %q: without TLS anyone on the network can decide which host is the primary; write https, and set the files of tls", e)
	case u.Scheme == "https" && plain:
		return fmt.Errorf("endpoint %q: https with TLS switched off", e)
	}
	return nil
}

// openTLS reads the certificate files. It returns nil if TLS is off.
func (c *Config) openTLS() (*certs.Files, error) {
	if c.Plain {
		return nil, nil
	}
	if c.TLS.CA == "" || c.TLS.Cert == "" || c.TLS.Key == "" {
		return nil, errors.New("tls: ca, cert and key are all needed")
	}
	// Unusable files are no error then: see TLS.Kept.
	if c.TLS.Kept != "" {
		return certs.Await(c.TLS.CA, c.TLS.Cert, c.TLS.Key, c.TLS.Kept), nil
	}
	return certs.Open(c.TLS.CA, c.TLS.Cert, c.TLS.Key)
}

// newEndpoint makes the client of one member, and begins to connect without waiting. files is nil
// without TLS. cluster refuses the answers of other clusters.
func newEndpoint(ctx context.Context, index int, url string, cfg Config, files *certs.Files, cluster *number, log *zap.Logger) (*endpoint, error) {
	opts := []grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: backoffMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: backoffMax},
			MinConnectTimeout: connectMin,
		}),
		grpc.WithStatsHandler(departures{cfg.Doubt}),
		grpc.WithChainUnaryInterceptor(cluster.intercept),
		// The connection goes where the configuration says, whatever the environment's proxies are.
		grpc.WithNoProxy(),
	}
	at := &place{url: url, dial: cfg.Dial}
	opts = append(opts, grpc.WithContextDialer(at.connect))
	if files != nil {
		opts = append(opts, grpc.WithTransportCredentials(newCredentials(files, cfg.TLS.ServerName, at)))
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{url}, Context: ctx, Logger: log, DialOptions: opts,
		DialKeepAliveTime: keepaliveTime, DialKeepAliveTimeout: keepaliveTimeout,
		MaxUnaryRetries: 1, // no retries: this package retries by itself
		// Whatever others have written to etcd, listing it must not exhaust this host's memory.
		MaxCallRecvMsgSize: maxList,
	})
	if err != nil {
		return nil, fmt.Errorf("endpoint %s: %w", url, err)
	}
	// Not client.KV, which waits for a broken connection instead of reporting the connection's
	// error.
	kv := clientv3.NewKVFromKVClient(pb.NewKVClient(client.ActiveConnection()), nil)
	client.ActiveConnection().Connect()
	return &endpoint{index: index, place: at, client: client, kv: kv}, nil
}

// freshTLS reads the files of the connection at each handshake, so that neither a new certificate
// nor a new authority needs a restart.
type freshTLS struct {
	credentials.TransportCredentials // made from what the files held at the start
	files                            *certs.Files
	// the name that every member's certificate must hold; "" is the endpoint's host
	name  string
	place *place
}

func newCredentials(files *certs.Files, name string, at *place) credentials.TransportCredentials {
	f := freshTLS{files: files, name: name, place: at}
	f.TransportCredentials = f.present()
	return f
}

// present returns credentials made from what the files held when they were last read.
func (f freshTLS) present() credentials.TransportCredentials {
	m := f.files.Now()
	return credentials.NewTLS(&tls.Config{
		RootCAs: m.Pool, ServerName: f.name, MinVersion: tls.VersionTLS13,
		// Send the certificate even if etcd asks for other authorities, because etcd's refusal
		// explains more than silence does.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &m.Cert, nil },
	})
}

func (f freshTLS) ClientHandshake(ctx context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	// if the new files cannot be used, the old ones stay in use, and explain reports why
	_, _ = f.files.Reload()
	return f.present().ClientHandshake(ctx, cmp.Or(f.name, f.place.getHost()), conn)
}

func (f freshTLS) Clone() credentials.TransportCredentials {
	f.TransportCredentials = f.TransportCredentials.Clone()
	return f
}

// wake makes an idle or failed connection connect now, without waiting for its backoff.
func (e *endpoint) wake() {
	conn := e.client.ActiveConnection()
	switch conn.GetState() {
	case connectivity.Idle:
		conn.Connect()
	case connectivity.TransientFailure:
		conn.ResetConnectBackoff()
	}
}

func (e *endpoint) close() error {
	if err := e.client.Close(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("close connection to %s: %w", e.place.getURL(), err)
	}
	return nil
}

// departures is a gRPC stats handler that notes when a request has been sent. A request that was
// never sent cannot have changed anything. The handler also calls Config.Doubt when a connection
// ends.
type departures struct{ doubt func(error) }

type departureKey struct{}

// withDeparture returns a context whose requests set the flag once they are on the wire.
func withDeparture(ctx context.Context) (context.Context, *atomic.Bool) {
	isSent := new(atomic.Bool)
	return context.WithValue(ctx, departureKey{}, isSent), isSent
}

func (departures) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

func (departures) HandleRPC(ctx context.Context, s stats.RPCStats) {
	switch s.(type) {
	case *stats.OutHeader, *stats.OutPayload:
		if isSent, ok := ctx.Value(departureKey{}).(*atomic.Bool); ok {
			isSent.Store(true)
		}
	}
}

func (departures) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

func (d departures) HandleConn(_ context.Context, s stats.ConnStats) {
	if _, ended := s.(*stats.ConnEnd); ended && d.doubt != nil {
		d.doubt(nil)
	}
}
