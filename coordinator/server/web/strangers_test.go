package web

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/certs"
	"colod/internal/test/must"
)

// TestStrangersKeepNobodyOut: callers without a token that take all places, silently or with a
// request that never ends, cost those with a token nothing, neither a new connection nor one that
// exists.
func TestStrangersKeepNobodyOut(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	ca, err := certs.NewAuthority("test", time.Hour)
	must.OK(t, err)
	host, err := ca.Issue("a", time.Hour)
	must.OK(t, err)
	must.OK(t, ca.Save(in("ca.pem"), in("ca.key")))
	must.OK(t, host.Save(in("a.pem"), in("a.key")))
	token, line := makeToken(t, "grafana", Read)
	s, err := Listen(Options{
		Listen: "127.0.0.1:0", Cert: in("a.pem"), Key: in("a.key"), ClientCA: in("ca.pem"), Tokens: tokensFile(t, line), Handler: echo, Log: zerolog.Nop(),
	})
	must.OK(t, err)
	s.Serve()
	defer s.Close()
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	conf := &tls.Config{RootCAs: pool, ServerName: "a"}
	connect := func() *tls.Conn {
		t.Helper()
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 5 * time.Second}, "tcp", s.Addr().String(), conf)
		must.OK(t, err)
		t.Cleanup(func() { conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
		return conn
	}
	ask := func(conn *tls.Conn) {
		t.Helper()
		if _, err := io.WriteString(conn, "GET /v1/cluster HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+token+"\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		must.OK(t, err)
		defer resp.Body.Close()
		if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "grafana read" {
			t.Fatalf("%s, %v", b, err)
		}
	}
	old := connect()
	ask(old)
	browser := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: conf.Clone(), ForceAttemptHTTP2: true}}
	defer browser.CloseIdleConnections()
	browse := func() (reused bool) {
		t.Helper()
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { reused = i.Reused }})
		r, err := http.NewRequestWithContext(ctx, "GET", "https://"+s.Addr().String()+"/v1/cluster", nil)
		must.OK(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		resp, err := browser.Do(r)
		must.OK(t, err)
		defer resp.Body.Close()
		if b, err := io.ReadAll(resp.Body); err != nil || string(b) != "grafana read" || resp.ProtoMajor != 2 {
			t.Fatalf("%s: %s, %v", resp.Proto, b, err)
		}
		return reused
	}
	browse()
	endless := connect()
	began := time.Now()
	if _, err := io.WriteString(endless, "POST /v1/session HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{"); err != nil {
		t.Fatal(err)
	}
	for range 2 * maxStrangers {
		conn, err := net.Dial("tcp", s.Addr().String())
		must.OK(t, err)
		defer conn.Close()
	}
	ask(connect())
	ask(old)
	if !browse() {
		t.Error("a connection with HTTP/2 was closed, although its caller has a role")
	}

	// Whoever does not take a place of another loses his own in time, too.
	slow := connect()
	if _, err := io.WriteString(slow, "POST /v1/session HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{"); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(slow), nil)
	if err == nil {
		resp.Body.Close()
	}
	if took := time.Since(began); took > 2*strangerRead || err != nil && strings.Contains(err.Error(), "i/o timeout") {
		t.Errorf("a request without an end is given %s: %v", took, err)
	}
}
