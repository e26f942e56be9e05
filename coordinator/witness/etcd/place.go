package etcd

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
)

// This file lets the witness change its address while colod runs. An endpoint is the client of one
// etcd member (endpoint.go). The kept identity names the only cluster whose answers this host
// accepts (identity.go).

// place is the URL at which a member answers. Relocate can change it while the member's client
// lives.
type place struct {
	dial func(ctx context.Context, addr string) (net.Conn, error) // Config.Dial

	mu   sync.Mutex
	url  string
	conn net.Conn // the newest connection
}

func (p *place) getURL() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.url
}

// getHost returns the host with its port.
func (p *place) getHost() string {
	_, host, _ := strings.Cut(p.getURL(), "://")
	return strings.TrimSuffix(host, "/")
}

// connect is the client's dialer. It ignores the address with which the client was made.
func (p *place) connect(ctx context.Context, _ string) (conn net.Conn, err error) {
	url, host := p.getURL(), p.getHost()
	if p.dial != nil {
		conn, err = p.dial(ctx, host)
	} else {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", host)
	}
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// Relocate has changed the URL during the dial, and could not close this connection.
	if p.url != url {
		return nil, errors.Join(errors.New("the witness has just got another address"), conn.Close())
	}
	p.conn = conn
	return conn, nil
}

// listURLs returns the present URLs of the endpoints.
func (a *Witness) listURLs() (urls []string) {
	for _, e := range a.endpoints {
		urls = append(urls, e.place.getURL())
	}
	return urls
}

// Relocate changes the only endpoint to url, if a cluster answers there and save succeeds. The kept
// identity does not change, so another cluster at url decides nothing until this host has moved to
// it (see MoveTo).
func (a *Witness) Relocate(ctx context.Context, url string, save func(from, to string) error) error {
	if len(a.endpoints) != 1 {
		return errors.New("its etcd has several members: change arbiter.etcd.endpoints in colod.yaml, and restart colod")
	}
	e := a.endpoints[0]
	from := e.place.getURL()
	if err := checkEndpoint(url, a.cfg.Plain); err != nil || url == from {
		return err
	}
	// The connection only proves that a cluster answers at url, and is closed at once.
	c, err := a.inspect(ctx, []string{url})
	if err == nil {
		err = errors.Join(c.Close(), save(from, url))
	}
	if err != nil {
		return err
	}
	e.place.mu.Lock()
	if e.place.url = url; e.place.conn != nil {
		_ = e.place.conn.Close() // it may have ended long ago
	}
	e.place.mu.Unlock()
	e.wake()
	return nil
}
