package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	stdlog "log"
	"net"
	"net/http"
	"net/http/httputil"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/host/carry"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
)

// Some requests can be answered only by the host of a VM's primary, such as those for its console.
// This file passes them on to that host, over a connection of class api between the hosts. The host
// that was asked has already authorised the caller, and names the caller in a header.
//
// The second half of the file is the receiving side: the HTTP server for requests from other hosts.
//
// The ownership record (LastRecord) names the primary's host. A host "has a part" in a VM if the VM
// lists it, or if it has or is getting a copy. Only such a host may ask about that VM.

// headerCaller names the original caller to the other host, for its audit log.
const headerCaller = "Colod-Caller"

// fromHost is the context's key for the name of the host that has sent a request. A client's
// request has no such value.
type fromHost struct{}

// primaryRoutes registers the routes that may be passed on, most of them to the primary's host.
// They are served both to clients and to other hosts.
func (s *Server) primaryRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	register("GET /v1/pairs/{name}/console", s.atPrimaryFor("console", s.console))
	register("GET /v1/pairs/{name}/screen", s.atPrimaryFor("screen", s.screen))
	register("POST /v1/pairs/{name}/exec", s.ofVM(s.routeExec))
	register("POST /v1/pairs/{name}/wait", s.serveWait)
	register("POST /v1/pairs/{name}/record", s.preferPrimary(s.ofVM(s.record)))
	register("POST /v1/pairs/{name}/release", s.preferPrimary(s.release))
	s.hostRoutes(register)
	s.backupRoutes(register)
	s.snapshotRoutes(register)
	register("GET /v1/pairs/{name}/reports/primary", s.atPrimary(s.reports))
	register("POST /v1/pairs/{name}/restart", s.inTurn(s.atPrimary(s.restart)))
	register("POST /v1/pairs/{name}/disks/resize", s.inTurn(s.atPrimary(s.resizeDisks)))
	register("POST /v1/pairs/{name}/disks/verify", s.atPrimary(s.verifyDisks))
	register("POST /v1/pairs/{name}/disks/repair", s.inTurn(s.atPrimary(s.repairDisks)))
}

// atPrimary returns a handler that calls here if the VM's primary is on this host, and otherwise
// passes the request on to the primary's host. A request is passed on only once.
func (s *Server) atPrimary(here func(http.ResponseWriter, *http.Request, *driver.Driver)) http.HandlerFunc {
	return s.atPrimaryFor("", here)
}

// atPrimaryFor is atPrimary for a route that can open a session with the running VM. session is
// its name in the audit log, "console" or "screen". It is "" for all other routes.
func (s *Server) atPrimaryFor(session string, here func(http.ResponseWriter, *http.Request, *driver.Driver)) http.HandlerFunc {
	return s.ofVM(func(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
		rec := d.LastRecord()
		from, isFromHost := r.Context().Value(fromHost{}).(string)
		switch {
		case isFromHost && !d.HasPart(from):
			s.refuseStranger(w, from, d)
		case !rec.Exists():
			refuse(w, http.StatusServiceUnavailable, fmt.Sprintf("VM %s has no primary yet", d.Name()))
		// A console or a screen needs a running VM. A backup's reader upgrades its connection too,
		// but can read a VM that is off.
		case rec.Ended && r.Header.Get("Upgrade") != "" && session != "":
			refuse(w, http.StatusGone, fmt.Sprintf("VM %s is shut down; colod start %s starts it", d.Name(), d.Name()))
		case rec.Primary == s.cfg.Node:
			here(w, r, d)
		case isFromHost:
			refuse(w, http.StatusServiceUnavailable, fmt.Sprintf("the primary of %s is no longer on host %s, but on host %s", d.Name(), s.cfg.Node, rec.Primary))
		default:
			s.passOn(w, r, d, rec.Primary, session)
		}
	})
}

// preferPrimary is atPrimary for a request that this host can also answer, if only with a refusal.
func (s *Server) preferPrimary(here http.HandlerFunc) http.HandlerFunc {
	there := s.atPrimary(func(w http.ResponseWriter, r *http.Request, _ *driver.Driver) { here(w, r) })
	return s.ofVM(func(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
		// A client's request is passed on only if the primary's host is connected. Another host's
		// request always gets the checks of atPrimary.
		if isFromHost(r) || s.peers.Peer(d.LastRecord().Primary) != nil {
			there(w, r)
		} else {
			here(w, r)
		}
	})
}

// whileConnected blocks until the host is no longer connected, isRight returns false, or ctx ends.
// every is the time between two checks.
func (s *Server) whileConnected(ctx context.Context, host string, every time.Duration, isRight func() bool) {
	for s.peers.Connected(host) && isRight() {
		if bounded.Sleep(ctx, coarse.Shorten(every)) != nil {
			return
		}
	}
}

// lookEvery is how often a waiting request checks its condition, such as that the host to which it
// was passed on still has the primary.
const lookEvery = 100 * time.Millisecond

// passOn forwards a request to the primary's host, and ends it if the primary moves. It refuses the
// request if that host is not connected. For session, see atPrimaryFor.
func (s *Server) passOn(w http.ResponseWriter, r *http.Request, d *driver.Driver, to, session string) {
	if s.peers.Peer(to) == nil {
		refuse(w, http.StatusServiceUnavailable, fmt.Sprintf("the primary of %s runs on host %s, which cannot be reached from host %s", d.Name(), to, s.cfg.Node))
		return
	}
	end := func() {}
	defer func() { end() }()
	s.forward(w, r, to, func() bool { return d.LastRecord().Primary == to }, func(a *http.Response) error {
		// A console or a screen is audited on this host too. A backup has one entry in the audit
		// log, and not one for each reader.
		if a.StatusCode == http.StatusSwitchingProtocols && session != "" {
			end = s.auditSession(r, d, session)
		}
		return nil
	}, func(err error) string {
		if now := d.LastRecord().Primary; now != to {
			return fmt.Sprintf("%s has moved from host %s to %s during the request; colod events %[1]s shows the outcome", d.Name(), to, now)
		}
		return fmt.Sprintf("the primary of %s runs on host %s, which does not answer: %v", d.Name(), to, err)
	})
}

// forward proxies a request to another host, without the caller's credentials. It ends the request
// when that host is lost, or isRight returns false. answered, which may be nil, sees the response
// first. explain words the error for the client if forwarding fails.
func (s *Server) forward(w http.ResponseWriter, r *http.Request, to string, isRight func() bool, answered func(*http.Response) error, explain func(error) string) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	go func() {
		defer cancel()
		s.whileConnected(ctx, to, lookEvery, isRight)
	}()
	p := httputil.ReverseProxy{
		Rewrite: func(q *httputil.ProxyRequest) {
			q.Out.URL.Scheme, q.Out.URL.Host = "http", "colod"
			for _, secret := range []string{"Authorization", "Cookie"} {
				q.Out.Header.Del(secret)
			}
			q.Out.Header.Set(headerCaller, caller(r).Name)
		},
		Transport:      s.peers.API(to),
		ModifyResponse: answered,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuse(w, http.StatusServiceUnavailable, explain(err))
		},
		ErrorLog: stdlog.New(debugLog{s.log}, "", 0),
	}
	p.ServeHTTP(closingWriter{w, ctx}, r.WithContext(ctx))
}

// closingWriter is a ResponseWriter whose hijacked connection is closed when ctx ends, even if the
// client keeps its end open.
type closingWriter struct {
	http.ResponseWriter
	ctx context.Context
}

func (w closingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w closingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buf, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil {
		context.AfterFunc(w.ctx, func() { conn.Close() })
	}
	return conn, buf, err
}

// debugLog writes the error messages of net/http into the debug log.
type debugLog struct{ log zerolog.Logger }

func (l debugLog) Write(b []byte) (int, error) {
	l.log.Debug().Msgf("API between hosts: %q", b)
	return len(b), nil
}

// hostServer is the HTTP server for requests from other hosts. It has no port of its own, but gets
// its connections from AnswerHost.
type hostServer struct {
	http  *http.Server
	conns chan net.Conn
	ended chan struct{}
}

// hostConn is a connection from another host, with that host's name.
type hostConn struct {
	net.Conn
	host string
}

// newHostServer returns the server for other hosts. They can reach only the routes that are listed
// here.
func (s *Server) newHostServer() *hostServer {
	mux := new(routes)
	s.primaryRoutes(mux.HandleFunc)
	mux.HandleFunc("POST /v1/pairs/{name}/backup/outcome", s.ofVM(s.noteOtherBackup))
	s.overviewRoutes(mux.HandleFunc)
	mux.HandleFunc("GET /v1/timeline", s.serveTimeline)
	mux.HandleFunc("GET /v1/pairs/{name}/turn", s.ofVM(s.lendTurn))
	mux.HandleFunc("POST /v1/witness", s.answerWitness)
	mux.HandleFunc("POST /v1/site/exchange", s.exchangeSite)
	mux.HandleFunc("GET /v1/pairs/{name}/description", s.ofVM(s.describe))
	mux.HandleFunc(carry.DemandRoute, s.ofVM(s.serveDemand))
	mux.HandleFunc(relayPrefix+vmPattern, s.ofVM(s.serveRelayed))
	mux.HandleFunc(relayPrefix+vmPattern+"/", s.ofVM(s.serveRelayed))
	mux.HandleFunc(carry.CDRoute, s.ofVM(s.serveCD))
	mux.HandleFunc(carry.NextCDRoute, s.ofVM(s.serveCD))
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, http.StatusNotFound, fmt.Sprintf("%s %s is not forwarded between hosts", r.Method, r.URL.Path))
	})
	n := &hostServer{conns: make(chan net.Conn), ended: make(chan struct{})}
	n.http = &http.Server{
		ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: 64 << 10, ErrorLog: stdlog.New(debugLog{s.log}, "", 0),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, fromHost{}, c.(hostConn).host)
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			who := api.AuditWho{Name: fmt.Sprintf("%s through host %s", r.Header.Get(headerCaller), r.Context().Value(fromHost{}))}
			mux.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, who)))
		}),
	}
	return n
}

// serveCD sends one of a VM's CD images to another host of that VM. The image may also be one that
// the VM gets at its next start.
func (s *Server) serveCD(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	if from, _ := r.Context().Value(fromHost{}).(string); !d.HasPart(from) {
		refuse(w, http.StatusForbidden, fmt.Sprintf("host %s is not a host of VM %s", from, d.Name()))
		return
	}
	if path := r.URL.Query().Get("path"); r.Pattern == carry.NextCDRoute && s.roster.IsNextCD(d.Name(), path) {
		http.ServeFile(w, r, path)
		return
	}
	carry.ServeCD(w, r, d.Config())
}

// AnswerHost takes a connection that another host has opened, and serves that host's requests on
// it.
func (s *Server) AnswerHost(conn net.Conn, host string) {
	select {
	case s.forHosts.conns <- hostConn{conn, host}:
	case <-s.forHosts.ended:
		conn.Close()
	}
}

// Accept returns the next connection from AnswerHost. With Close and Addr, it implements
// net.Listener.
func (n *hostServer) Accept() (net.Conn, error) {
	select {
	case c := <-n.conns:
		return c, nil
	case <-n.ended:
		return nil, net.ErrClosed
	}
}

func (n *hostServer) Close() error   { return nil }
func (n *hostServer) Addr() net.Addr { return &net.UnixAddr{Name: "nodes", Net: "unix"} }

func (n *hostServer) serve() error {
	if err := n.http.Serve(n); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

func (n *hostServer) close() error {
	close(n.ended)
	return n.http.Close()
}
