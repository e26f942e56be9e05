package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/server/web"
)

// This file keeps the API over TLS listening at the address of the key api.listen, which can change
// while colod runs. Package web has the server itself, and checks the callers' tokens and
// certificates.

// remoteEvery is the time between two attempts to serve the API over TLS.
const remoteEvery = 2 * time.Second

// remote is the API over TLS. VMs do not need it, so a problem with its files or its address does
// not keep colod from running. serve retries until it works.
type remote struct {
	sup   *supervise.Supervisor
	moved chan struct{} // wakes serve

	mu       sync.Mutex
	opt      web.Options // without Listen, the API is served on the socket only
	web      *web.Server // nil while it does not listen; err has the reason of a failure
	err      error
	left     []*web.Server // servers at earlier addresses, which are yet to be closed
	endCheck func()        // nil while nothing is supervised
	closed   bool
}

// openRemote returns the API over TLS, and tries to bind the configured address, if there is one.
func (s *Server) openRemote(handler http.Handler) *remote {
	a := s.cfg.API
	r := &remote{sup: s.sup, moved: make(chan struct{}, 1), opt: web.Options{
		Cert: a.Cert, Key: a.Key, ClientCA: a.ClientCA, Kept: s.cfg.KeptCertificate("api"), Handler: handler, Log: s.log,
		Tokens: a.Tokens, SiteTokens: siteTokensFile(s.cfg), Sessions: filepath.Join(s.cfg.StateDir, "sessions"),
	}}
	if e := s.cfg.Arbiter.Etcd; e != nil {
		r.opt.WitnessCA = e.CA
	}
	r.move(a.Listen)
	r.listen()
	return r
}

// siteTokensFile returns the path of the file into which the daemon writes the site's tokens.
func siteTokensFile(cfg *config.Config) string {
	return filepath.Join(cfg.StateDir, "site-files", "api.tokens")
}

// listTokenEnds returns when the tokens expire, by name. It never waits for their files, so that a
// disk that hangs does not stop the metrics and the alerts.
func (s *Server) listTokenEnds() map[string]time.Time {
	return s.tokenEnds.get(time.Second, 0, s.tokens.ListEnds)
}

// SetListen starts the API over TLS, moves it to another address, or ends it if listen is "". It
// returns at once, so that a request to the old address can call it. Responses that are under way
// there get one second to finish. The supervised part "api" shows whether the new address could be
// bound.
func (s *Server) SetListen(listen string) {
	if s.remote != nil {
		s.remote.move(listen)
	}
}

// describeURL returns where a browser finds the page, or "". For a wildcard it names the address at
// which the other hosts reach this one, or else the host's name.
func (r *remote) describeURL(cfg *config.Config) string {
	if r == nil {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, port, err := net.SplitHostPort(r.opt.Listen)
	if err != nil || r.web == nil {
		return ""
	}
	name := cfg.Node
	for _, address := range []string{cfg.Listen, r.opt.Listen} {
		if host, _, _ := net.SplitHostPort(address); host != "" && !net.ParseIP(host).IsUnspecified() {
			name = host
		}
	}
	return (&url.URL{Scheme: "https", Host: net.JoinHostPort(name, port), Path: "/"}).String()
}

// move notes the new address, and wakes serve, which closes the old server and starts the new one.
func (r *remote) move(listen string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || listen == r.opt.Listen {
		return
	}
	if r.web != nil {
		r.left = append(r.left, r.web)
	}
	r.opt.Listen, r.web, r.err = listen, nil, nil
	switch {
	case listen == "":
		r.endCheck()
		r.endCheck = nil
	case r.endCheck == nil:
		r.endCheck = r.sup.Check(supervise.PartAPI, time.Second, 5*time.Second, 2, r.check)
	}
	select {
	case r.moved <- struct{}{}:
	default:
	}
}

// listen binds the address unless that is done already, and returns its server. It returns nil if
// no address is configured, or if it cannot be bound now.
func (r *remote) listen() *web.Server {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The server at an earlier address must be closed first, because it may have the same port.
	if r.web == nil && r.opt.Listen != "" && len(r.left) == 0 && !r.closed {
		isFirstFailure := r.err == nil
		if r.web, r.err = web.Listen(r.opt); r.err != nil && isFirstFailure {
			r.opt.Log.Error().Err(r.err).Msg("colod runs without the API over TLS, and tries again")
		}
	}
	return r.web
}

// serve answers at the address that is wanted, as soon as that is possible, until ctx ends.
func (r *remote) serve(ctx context.Context) {
	var served *web.Server
	for ctx.Err() == nil {
		r.closeLeft()
		if w := r.listen(); w != nil && w != served {
			served = w
			w.Serve()
			r.opt.Log.Info().Stringer("listen", w.Addr()).Msg("the API is served over TLS")
		}
		select {
		case <-ctx.Done():
		case <-r.moved:
		case <-time.After(remoteEvery):
		}
	}
}

// check returns why the API over TLS does not work, or nil. The supervisor calls it.
func (r *remote) check(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.err
	if r.web != nil {
		err = r.web.Err()
	}
	if err != nil {
		return supervise.Certain(fmt.Errorf("the API over TLS does not work as configured, and VMs are not affected: %w", err))
	}
	return nil
}

// closeLeft closes the servers at earlier addresses. It holds no lock while it waits for their
// handlers, because one of them may call SetListen.
func (r *remote) closeLeft() {
	r.mu.Lock()
	left := r.left
	r.left = nil
	r.mu.Unlock()
	for _, w := range left {
		if err := w.Close(); err != nil {
			r.opt.Log.Warn().Err(err).Msg("the API over TLS did not end in order")
		}
	}
}

// close ends the API for good. serve must have returned.
func (r *remote) close() {
	r.mu.Lock()
	if r.closed = true; r.web != nil {
		r.left, r.web = append(r.left, r.web), nil
	}
	r.mu.Unlock()
	r.closeLeft()
}
