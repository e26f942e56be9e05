package setup

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"colod/internal/certs"
	"colod/internal/util/bounded"
)

// This file is the server that colod setup runs on the first host while other machines join. A
// machine proves that it has a code (code.go), sends its name and address, and gets a grant: its
// certificates and the common settings (grant.go). It then reports whether it could apply the
// grant. A stranger is a connection that has not proved a code yet. join.go has the other side.

const (
	strangers  = 64               // connections without a proof; the oldest one is closed for a further one
	perAddress = 4                // of one address
	patience   = 10 * time.Second // for a proof, and for each message after it
	penalty    = time.Second      // after a wrong code
	alive      = 2 * time.Second  // between messages to a host that waits
	working    = 5 * time.Minute  // for what a host does with its grant
	largest    = 1 << 20          // bytes of all messages
)

// Server is the first host's side: it gives a grant to each host that proves one of its codes.
type Server struct {
	// Give makes the grant of a host. It may wait, and tell the host what for.
	Give func(ctx context.Context, role Role, r Request, wait func(what string)) (*Grant, error)
	// Done says that the code was used, and what the host then reported.
	Done func(role Role, r Request, err error)
	// Refused is called for each wrong code.
	Refused func(from net.Addr)

	tls *tls.Config
	pin [pinSize]byte

	mu      sync.Mutex
	tickets map[Role]*ticket
	unknown []net.Conn // the oldest one first
}

// ticket is a code that is valid once.
type ticket struct {
	code  Code
	until time.Time
	using context.CancelCauseFunc // ends the connection that has proved it
}

// NewServer makes a server with a certificate of its own.
func NewServer() (*Server, error) {
	a, err := certs.NewAuthority("colod setup", 24*time.Hour)
	if err != nil {
		return nil, err
	}
	n, err := a.Issue("setup", 0)
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(n.CertPEM, n.KeyPEM)
	if err != nil {
		return nil, err
	}
	s := &Server{tls: &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true}, tickets: map[Role]*ticket{}}
	sum := sha256.Sum256(cert.Certificate[0])
	copy(s.pin[:], sum[:])
	return s, nil
}

// NewCode makes the code of a role, which replaces an earlier one.
func (s *Server) NewCode(role Role, address string, valid time.Duration) (Code, error) {
	c := Code{Role: role, Address: address, pin: s.pin}
	if _, err := rand.Read(c.secret[:]); err != nil {
		return Code{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tickets[role] = &ticket{code: c, until: time.Now().Add(valid)}
	return c, nil
}

// Serve answers until ctx ends.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	var all sync.WaitGroup
	defer all.Wait()
	for {
		conn, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		if !s.admit(conn) {
			conn.Close()
			continue
		}
		all.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			s.answer(ctx, conn)
		})
	}
}

// admit makes room for a connection of which nothing is known.
func (s *Server) admit(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	same := 0
	for _, c := range s.unknown {
		if host(c) == host(conn) {
			same++
		}
	}
	if same >= perAddress {
		return false
	}
	if len(s.unknown) >= strangers {
		s.unknown[0].Close()
		s.unknown = s.unknown[1:]
	}
	s.unknown = append(s.unknown, conn)
	return true
}

// known takes a connection off the strangers.
func (s *Server) known(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, c := range s.unknown {
		if c == conn {
			s.unknown = append(s.unknown[:i:i], s.unknown[i+1:]...)
			return
		}
	}
}

func host(c net.Conn) string {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return a.IP.String()
	}
	return c.RemoteAddr().String()
}

// answer is one connection. A stranger gets no byte in answer to what it sends.
func (s *Server) answer(ctx context.Context, raw net.Conn) {
	defer s.known(raw)
	raw.SetDeadline(time.Now().Add(patience))
	conn := tls.Server(raw, s.tls)
	if conn.HandshakeContext(ctx) != nil {
		return
	}
	proof := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, proof); err != nil {
		return
	}
	bound, err := binding(conn)
	if err != nil {
		return
	}
	serving := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := s.take(proof, bound, cancel)
	if t == nil {
		s.Refused(raw.RemoteAddr())
		_ = bounded.Sleep(ctx, penalty)
		return
	}
	s.known(raw)
	l := newLine(conn)
	var r Request
	if l.receive(patience, &r) != nil {
		return
	}
	grant, err := s.grant(ctx, l, t, r)
	if serving.Err() != nil {
		return // the host sees that the connection ends
	}
	if err != nil {
		_ = l.send(message{Error: err.Error()}) // it may be gone
		return
	}
	if !s.use(t, ctx) {
		_ = l.send(message{Error: errTaken.Error()})
		return
	}
	var m message
	err = l.send(message{Grant: grant})
	if err == nil {
		err = l.receive(working, &m)
	}
	if err != nil {
		err = fmt.Errorf("the connection broke before the end: %w", err)
	} else if m.Error != "" {
		err = errors.New(m.Error)
	}
	if m.Port > 0 && m.Port < 1<<16 {
		r.Port = m.Port
	}
	s.Done(t.code.Role, r, err)
}

var errTaken = errors.New("another host has used this code")

// take finds the code that the proof belongs to. Who proves it last may use it, so that a host
// whose connection broke can try again.
func (s *Server) take(proof, bound []byte, using context.CancelCauseFunc) *ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tickets {
		if hmac.Equal(proof, t.code.proof(bound)) && time.Now().Before(t.until) {
			if t.using != nil {
				t.using(errTaken)
			}
			t.using = using
			return t
		}
	}
	return nil
}

// use ends the code's validity, unless another connection has it.
func (s *Server) use(t *ticket, ctx context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil || s.tickets[t.code.Role] != t {
		return false
	}
	delete(s.tickets, t.code.Role)
	return true
}

// grant waits for the grant. Messages meanwhile show that the host is still there.
func (s *Server) grant(ctx context.Context, l *line, t *ticket, r Request) (*Grant, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	waits := make(chan string, 1)
	type result struct {
		grant *Grant
		err   error
	}
	done := make(chan result, 1)
	go func() {
		g, err := s.Give(ctx, t.code.Role, r, func(what string) {
			select {
			case waits <- what:
			case <-ctx.Done():
			}
		})
		done <- result{g, err}
	}()
	tick := time.NewTicker(alive)
	defer tick.Stop()
	what := ""
	for {
		select {
		case r := <-done:
			if cause := context.Cause(ctx); cause != nil {
				return nil, cause
			}
			return r.grant, r.err
		case what = <-waits:
		case <-tick.C:
		}
		if err := l.send(message{Wait: what}); err != nil {
			cancel(err)
		}
	}
}

// message is what the two sides exchange after the request.
type message struct {
	Wait  string `json:"wait,omitempty"` // what the first host waits for
	Error string `json:"error,omitempty"`
	Grant *Grant `json:"grant,omitempty"`
	Port  int    `json:"port,omitempty"` // of a witness that has carried out its grant
}

// binding is what both ends of this connection know, and nobody between them.
func binding(conn *tls.Conn) ([]byte, error) {
	state := conn.ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-colod-setup", nil, sha256.Size)
}

// line carries one JSON value after another.
type line struct {
	net.Conn
	dec *json.Decoder
}

func newLine(conn net.Conn) *line { return &line{conn, json.NewDecoder(io.LimitReader(conn, largest))} }

func (l *line) send(v any) error {
	l.SetDeadline(time.Now().Add(patience))
	return json.NewEncoder(l).Encode(v)
}

func (l *line) receive(wait time.Duration, v any) error {
	l.SetDeadline(time.Now().Add(wait))
	return l.dec.Decode(v)
}
