package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"

	"colod/internal/certs"
)

// This file makes connections to the other hosts, and has the one HTTP client for their API.

// Dial connects to another host, and prefers the paths that work. TLS is up to the caller.
func (s *Set) Dial(ctx context.Context, to string, class Class, plain bool) (net.Conn, error) {
	o := s.find(to)
	if o == nil {
		return nil, fmt.Errorf("connect for %s: host %q is not known here", class, to)
	}
	conn, err := DialAny(ctx, s.sortAddresses(o.listed), class, plain)
	if err != nil {
		return nil, fmt.Errorf("reach host %s: %w", to, err)
	}
	return conn, nil
}

// API returns an HTTP client's transport that sends each request to the API of the named host,
// whatever host the URL has. Each request gets a connection of its own, and so the best path.
func (s *Set) API(host string) http.RoundTripper {
	return &http.Transport{
		DisableKeepAlives: true, DisableCompression: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dialAPI(ctx, host) },
	}
}

// dialAPI connects to another host, which answers requests of the API on that connection.
func (s *Set) dialAPI(ctx context.Context, host string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	raw, err := s.Dial(ctx, host, ClassAPI, false)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, s.id.Client(host))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("secure the connection with host %s: %w", host, certs.Explain(err))
	}
	return conn, nil
}
