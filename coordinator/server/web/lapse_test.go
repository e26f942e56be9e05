package web

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/certs"
	"colod/internal/test/must"
)

// lapseLimit is how long a stream may outlast its caller's role.
const lapseLimit = 5 * time.Second

// streaming is an operator's stream under way.
type streaming struct {
	guard     *Remote
	tokenFile string
	line      string // the token's line in tokenFile
	cookie    string
	hours     atomic.Int64 // how far the guard's clock is ahead
	authority atomic.Pointer[x509.CertPool]
	ended     chan struct{} // is closed when the handler has returned, or a write has failed
}

// failureListener reports each failed write to one of its connections. That ends a TLS connection for
// good, but the handler may return only 5 s later: net/http first tries to send TLS's closing alert.
type failureListener struct {
	net.Listener
	report func()
}

type failureConn struct {
	net.Conn
	report func()
}

func (l failureListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return failureConn{conn, l.report}, err
}

func (c failureConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil {
		c.report()
	}
	return n, err
}

// openStream starts a stream whose handler ignores its context, and whose client never reads.
// credential is token, session or certificate, and transport is HTTP/1.1, HTTP/2 or upgrade.
func openStream(t *testing.T, credential, transport string) *streaming {
	token, line := makeToken(t, "alice", Operate)
	s := &streaming{tokenFile: tokensFile(t, line), line: line, ended: make(chan struct{})}
	tokens, err := OpenTokens(s.tokenFile)
	must.OK(t, err)
	ca, err := certs.NewAuthority("test", 100*time.Hour)
	must.OK(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	s.authority.Store(pool)
	s.guard = NewRemote(tokens)
	s.guard.authority = s.authority.Load
	s.guard.now = func() time.Time { return time.Now().Add(time.Duration(s.hours.Load()) * time.Hour) }
	end := sync.OnceFunc(func() { close(s.ended) })
	server := httptest.NewUnstartedServer(s.guard.Guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer end()
		if !upgrades(r) {
			for chunk := make([]byte, 64<<10); ; {
				if _, err := w.Write(chunk); err != nil {
					return
				}
			}
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: test\r\n\r\n") // the client checks it
		_, _ = io.Copy(io.Discard, conn)
	})))
	server.EnableHTTP2, server.TLS = transport == "HTTP/2", &tls.Config{ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: pool}
	server.Listener = failureListener{server.Listener, end}
	server.StartTLS()
	t.Cleanup(server.Close)
	r, err := http.NewRequest("GET", server.URL+"/v1/events", nil)
	must.OK(t, err)
	switch credential {
	case "token":
		r.Header.Set("Authorization", "Bearer "+token)
	case "session":
		value, err := s.guard.begin(sha256.Sum256([]byte(token)))
		must.OK(t, err)
		s.cookie = cookieName + "=" + value
		r.Header.Set("Cookie", s.cookie)
	case "certificate":
		issued, err := ca.IssueClient("alice", RoleURI(Operate), time.Hour)
		must.OK(t, err)
		pair, err := tls.X509KeyPair(issued.CertPEM, issued.KeyPEM)
		must.OK(t, err)
		server.Client().Transport.(*http.Transport).TLSClientConfig.Certificates = []tls.Certificate{pair}
	}
	if transport == "upgrade" {
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", "test")
	}
	resp, err := server.Client().Do(r)
	must.OK(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode > http.StatusOK || (resp.ProtoMajor == 2) != server.EnableHTTP2 {
		t.Fatal(resp.Proto, resp.Status)
	}
	return s
}

// TestStreamEndsWithItsRole: a stream lasts while its caller has the role, and ends soon after.
func TestStreamEndsWithItsRole(t *testing.T) {
	revoke := func(s *streaming) { must.OK(t, os.WriteFile(s.tokenFile, nil, 0o640)) }
	expire := func(s *streaming) { s.hours.Store(13) }
	endToken := func(s *streaming) { must.OK(t, os.WriteFile(s.tokenFile, []byte(AddEnd(s.line, time.Now())), 0o640)) }
	lapses := []struct {
		name, credential string
		do               func(*streaming)
	}{
		{"revoked", "token", revoke},
		{"demoted", "token", func(s *streaming) {
			must.OK(t, os.WriteFile(s.tokenFile, []byte(strings.Replace(s.line, " operate ", " read ", 1)), 0o640))
		}},
		{"revoked", "session", revoke},
		{"expired", "session", expire},
		{"signed out", "session", func(s *streaming) {
			serve(s.guard.Guard(echo), request("DELETE", "https://a"+sessionPath, "Cookie", s.cookie))
		}},
		{"expired", "token", endToken},
		{"of an expired token", "session", endToken},
		{"revoked", "certificate", func(s *streaming) {
			must.OK(t, os.WriteFile(s.tokenFile, []byte("certificate:alice revoked"), 0o640))
		}},
		{"expired", "certificate", expire},
		{"no longer trusted", "certificate", func(s *streaming) { s.authority.Store(x509.NewCertPool()) }},
	}
	streams, ends := map[string]*streaming{}, map[string]func(*streaming){}
	for _, transport := range []string{"HTTP/1.1", "HTTP/2", "upgrade"} {
		for _, l := range lapses {
			name := transport + ", " + l.credential + " " + l.name
			streams[name], ends[name] = openStream(t, l.credential, transport), l.do
		}
	}
	time.Sleep(2 * recheckEvery)
	for name, s := range streams {
		select {
		case <-s.ended:
			t.Errorf("%s: the stream has ended while its caller had the role", name)
		default:
		}
		ends[name](s)
	}
	limit := time.Now().Add(lapseLimit)
	for name, s := range streams {
		select {
		case <-s.ended:
		case <-time.After(time.Until(limit)):
			t.Errorf("%s: the stream continues", name)
		}
	}
}
