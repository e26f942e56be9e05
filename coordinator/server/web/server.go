package web

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	stdlog "log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"colod/internal/certs"
	"colod/internal/sys/netconn"

	"github.com/rs/zerolog"
	"golang.org/x/net/netutil"
)

// This file is the HTTPS server of the API and the web page. A caller gets a role, which says what
// it may do, from a token (tokens.go) or a client certificate. The guard (guard.go) checks that
// role for each request.

// Options of a server over TLS.
type Options struct {
	Listen    string // address and port
	Cert, Key string // files shown to callers
	// ClientCA is the file with the authority of clients' certificates. It is read again when it
	// changes, as are Cert and Key.
	ClientCA string
	// WitnessCA is the file with etcd's authority, or empty. Its certificates have no role.
	WitnessCA string
	// Tokens is the file of tokens, or empty. While the file has a mistake, none of its tokens is
	// accepted.
	Tokens string
	// SiteTokens is a second such file, which the daemon writes. It may be missing.
	SiteTokens string
	Kept       string // where the last certificate that could be used is kept; may be empty
	Sessions   string // the file of the browsers' sessions; if it is empty, they end with the server
	Handler    http.Handler
	Log        zerolog.Logger
}

// Limits on what callers without a role (strangers) can cost. A caller with a role is no longer
// counted as a stranger.
const (
	maxStrangers  = 128
	strangerRead  = 10 * time.Second // for the rest of a request
	strangerWrite = 30 * time.Second // for the answer
	maxConns      = 1024             // of all callers
)

// Server serves the API over TLS.
type Server struct {
	ln     net.Listener
	http   *http.Server
	tokens *Tokens
	files  *certs.Files
	log    zerolog.Logger
	wg     sync.WaitGroup
}

// Listen reads the files and takes the address; Serve begins to answer.
func Listen(opt Options) (*Server, error) {
	tokens := NewTokens(opt.Tokens, opt.SiteTokens)
	if err := tokens.Err(); err != nil {
		opt.Log.Error().Err(err).Msg("no token of this file is accepted until it is repaired")
	}
	files, err := certs.OpenKept(opt.ClientCA, opt.Cert, opt.Key, opt.Kept)
	if err != nil {
		return nil, fmt.Errorf("serve the API on %s: %w", opt.Listen, err)
	}
	ln, err := netconn.Listen(opt.Listen)
	if err != nil {
		return nil, fmt.Errorf("serve the API: %w", err)
	}
	strangers := netconn.NewGate(maxStrangers)
	s := &Server{ln: strangers.Listener(netutil.LimitListener(ln, maxConns)), tokens: tokens, files: files, log: opt.Log}
	guard := NewRemote(tokens)
	guard.loadSessions(opt.Sessions, opt.Log)
	guard.witnessCA = opt.WitnessCA
	guard.authority = func() *x509.CertPool {
		_, _ = files.Reload() // the last good files stay in use, and Err reports the problem
		return files.Now().Pool
	}
	s.http = &http.Server{
		Handler:           guard.Guard(opt.Handler),
		ReadHeaderTimeout: strangerRead, // of the TLS handshake too
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          stdlog.New(quiet{opt.Log}, "", 0),
		ConnContext:       netconn.VisitorContext,
		TLSConfig:         (&certReloader{files: files, log: opt.Log}).config(),
	}
	return s, nil
}

// Addr returns the address on which the server listens.
func (s *Server) Addr() net.Addr { return s.ln.Addr() }

// Err returns why the certificate files or a file of tokens cannot be used; nil if nothing is
// wrong.
func (s *Server) Err() error {
	if _, err := s.files.Reload(); err != nil {
		return fmt.Errorf("the last good certificate is used for the API, because the new files cannot be used: %w", err)
	}
	if err := s.tokens.Err(); err != nil {
		return fmt.Errorf("no token is accepted from this file: %w", err)
	}
	return nil
}

// Serve answers until Close.
func (s *Server) Serve() {
	s.wg.Go(func() {
		if err := s.http.ServeTLS(s.ln, "", ""); err != nil && !errors.Is(err, http.ErrServerClosed) {
			s.log.Error().Err(err).Msg("the API over TLS ended")
		}
	})
}

// Close ends all connections; answers under way get a second.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	s.ln.Close() // also when Serve was never called
	s.wg.Wait()
	return err
}

// quiet passes the complaints of net/http, such as failed handshakes, on to the log. It uses the
// debug level, because anybody can cause them.
type quiet struct{ log zerolog.Logger }

func (q quiet) Write(b []byte) (int, error) {
	q.log.Debug().Msgf("API over TLS: %q", b)
	return len(b), nil
}

// certReloader reloads the server's certificate files at each handshake.
type certReloader struct {
	files *certs.Files
	log   zerolog.Logger
	told  atomic.Value // text of the last error, which is logged once
}

func (f *certReloader) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			text := ""
			if _, err := f.files.Reload(); err != nil {
				text = err.Error()
			}
			if was := f.told.Swap(text); text != "" && was != text {
				f.log.Warn().Str("error", text).Msg("the API's new certificates cannot be used; the old ones are")
			}
			m := f.files.Now()
			return &tls.Config{
				MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.Cert}, NextProtos: []string{"h2", "http/1.1"},
				ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: m.Pool,
				// A ticket would outlive the authority of a client's certificate.
				SessionTicketsDisabled: true,
			}, nil
		},
	}
}
