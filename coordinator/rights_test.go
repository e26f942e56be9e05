package coordinator

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/coordinator/server"
	"colod/coordinator/server/web"
	"colod/internal/frame"
	"colod/internal/test/must"
	"colod/proxy"
)

// TestEachRouteHasARight compares the API's routes with the table in web/rights.go.
func TestEachRouteHasARight(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	n, err := NewDaemon(Options{Config: p.Config("a"), Version: "test", Platform: platformtest.NewPlatform(p.Config("a"), p.Hosts)})
	must.OK(t, err)
	rights := web.ListRights()
	open := []string{"/"} // answers that there is no such route
	web.Routes(func(pattern string, _ func(http.ResponseWriter, *http.Request)) { open = append(open, pattern) })
	served := server.New(server.Options{Config: n.cfg}).Routes().Patterns
	for _, pattern := range served {
		if _, has := rights[pattern]; !has && !slices.Contains(open, pattern) {
			t.Errorf("%s has no row in web/rights.go", pattern)
		}
	}
	for pattern, role := range rights {
		if !slices.Contains(served, pattern) {
			t.Errorf("%s has a row in web/rights.go, and is not served", pattern)
		}
		if role != web.Operate && (role != web.Read || !strings.HasPrefix(pattern, "GET ")) {
			t.Errorf("%s needs only the role %s", pattern, role)
		}
	}
}

// storedCrash is the ID of the crash that storeCrash stores.
const storedCrash = "20060102T150405Z-panic"

// storeCrash gives host a, before it starts, the record of a crash with a password on the console.
func (p *testPair) storeCrash() {
	p.T.Helper()
	dir := filepath.Join(p.Config("a").StateDir, "pairs", "g", "crashes", storedCrash)
	must.OK(p.T, os.MkdirAll(dir, 0o700))
	must.OK(p.T, os.WriteFile(filepath.Join(dir, "console.log"), []byte("password: "+secretTwin), 0o600))
}

// plantSecrets makes the VM on host a send a cookie, and print a password.
func (p *testPair) plantSecrets() {
	p.T.Helper()
	a := p.hosts["a"]
	respond := func(s string) []byte { return []byte("HTTP/1.1 200 OK\r\nSet-Cookie: " + s + "=" + s + "\r\n\r\n") }
	a.plat.DataPath().Tell(proxy.Diverged{
		ID: 1, Reason: compare.ReasonPayload, Epoch: 1, Final: true, Exact: true, Request: "GET /reset/" + secretCookie,
		Key:     frame.FlowKey{Kind: frame.KindTCP, GuestPort: 80, PeerPort: 40000, Proto: 6},
		Primary: []byte(secretCookie), Secondary: []byte(secretTwin), PrimaryAround: respond(secretCookie), SecondaryAround: respond(secretTwin),
		Around: bytes.LastIndex(respond(secretCookie), []byte(secretCookie)),
	})
	p.await("a", "the report", func(s api.PairStatus) bool {
		st, err := a.client.ReportStats(p.T.Context(), "g")
		return err == nil && st.Reports.Written == 1 && s.State == "protected"
	})
	must.OK(p.T, p.QEMU("a").Print("generated password: "+secretTwin+"\n"))
}

// remoteSite is a protected VM whose hosts serve the API over TLS.
type remoteSite struct {
	*testPair
	address   map[string]string // by host
	token     map[web.Role]string
	tokenFile string
	client    *http.Client
}

func newRemoteSite(t *testing.T) *remoteSite {
	t.Helper()
	p := newTestPair(t)
	s := &remoteSite{testPair: p, address: map[string]string{}, token: map[web.Role]string{}, tokenFile: filepath.Join(p.Dir, "tokens")}
	var lines []byte
	for _, role := range []web.Role{web.Read, web.Operate} {
		token, line, err := web.NewToken(role.String(), role)
		must.OK(t, err)
		s.token[role], lines = token, fmt.Appendln(lines, line)
	}
	must.OK(t, os.WriteFile(s.tokenFile, lines, 0o600))
	p.storeCrash()
	for _, host := range []string{"a", "b"} {
		s.address[host] = platformtest.FreeAddr(t)
		p.EntryYAML = fmt.Sprintf("api: {listen: %q, tokens: %q}\n", s.address[host], s.tokenFile)
		p.start(host)
	}
	p.protected("a", "b")
	pool := x509.NewCertPool()
	pool.AddCert(p.CA.Cert)
	s.client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialTLSContext: func(_ context.Context, network, host string) (net.Conn, error) {
		host, _, _ = strings.Cut(host, ":")
		return tls.Dial(network, s.address[host], &tls.Config{RootCAs: pool, ServerName: host})
	}}}
	return s
}

// ask sends a request with the token of a role. protocol, unless it is "", asks for an upgrade.
func (s *remoteSite) ask(host string, role web.Role, method, path, protocol string) *http.Response {
	s.T.Helper()
	r, err := http.NewRequestWithContext(s.T.Context(), method, "https://"+host+path, nil)
	must.OK(s.T, err)
	r.Header.Set("Authorization", "Bearer "+s.token[role])
	if protocol != "" {
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", protocol)
		r.Header.Set("Sec-WebSocket-Version", "13")
		r.Header.Set("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")
	}
	resp, err := s.client.Do(r)
	must.OK(s.T, err)
	s.T.Cleanup(func() { resp.Body.Close() })
	return resp
}

// TestReaderFindsNoSecret asks the primary's host and the secondary's, which forwards, for every
// route. The same search finds the secrets with the role operate.
func TestReaderFindsNoSecret(t *testing.T) {
	t.Parallel()
	s := newRemoteSite(t)
	s.plantSecrets()
	fill := strings.NewReplacer("{name}", "g", "{host}", "a", "{id}", storedCrash, "{file}", "console.log", "{snapshot}", "s", "{disk}", "0", "{$}", "")
	secretAt := map[string][]string{
		"a": {"GET /v1/status", "GET /v1/pairs/{name}", "GET /v1/pairs/{name}/reports", "GET /v1/pairs/{name}/crashes/{id}/{file}"},
		"b": {"GET /v1/pairs/{name}/reports/primary", "GET /v1/hosts/{host}/pairs/{name}/reports", "GET /v1/overview/{name}/details", "GET /v1/pairs/{name}/console"},
	}
	a, rights := s.hosts["a"], web.ListRights()
	for _, pattern := range server.New(server.Options{Config: a.cfg}).Routes().Patterns {
		method, path, hasMethod := strings.Cut(fill.Replace(pattern), " ")
		if !hasMethod {
			continue
		}
		for host := range s.address {
			fetch := func(role web.Role) (int, []byte) {
				resp := s.ask(host, role, method, path+"?follow=false&since=all&node=a", "")
				body, err := io.ReadAll(resp.Body)
				must.OK(t, err)
				return resp.StatusCode, body
			}
			code, body := fetch(web.Read)
			if forms := leaks(body); len(forms) > 0 {
				t.Errorf("%s on host %s gives a reader a secret (%v): %s", pattern, host, forms, body)
			}
			if (code == http.StatusForbidden) != (rights[pattern] == web.Operate) {
				t.Errorf("%s on host %s answers a reader with %d: %s", pattern, host, code, body)
			}
			if !slices.Contains(secretAt[host], pattern) {
				continue
			}
			if _, real := fetch(web.Operate); len(leaks(real)) == 0 {
				t.Errorf("%s on host %s gives an operator no secret: %s", pattern, host, real)
			}
			if rights[pattern] == web.Read && (code != http.StatusOK || !bytes.Contains(body, []byte(`"reason":"payload"`))) {
				t.Errorf("%s on host %s shows a reader no divergence: %d %s", pattern, host, code, body)
			}
		}
	}
}

// TestReportsGoWithTheVM: no file keeps what a deleted VM has sent or shown. That also holds for a
// host that has the files, but no longer a driver for the VM.
func TestReportsGoWithTheVM(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.storeCrash()
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.plantSecrets()
	findLeaks := func() map[string][]byte {
		tree, err := readLiveTree(os.DirFS(a.cfg.StateDir))
		must.OK(t, err)
		files := map[string][]byte{}
		for path, file := range tree {
			if len(leaks(file.Data)) > 0 {
				files[filepath.Join(a.cfg.StateDir, path)] = file.Data
			}
		}
		return files
	}
	files := findLeaks()
	if len(files) != 2 {
		t.Fatalf("the secrets are in %q, want a report and a crash record", slices.Sorted(maps.Keys(files)))
	}
	_, err := p.do("b", pair.OpDelete)
	must.OK(t, err)
	must.Come(t, "the deletion by the driver", func() bool { return len(findLeaks()) == 0 })

	_, err = a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Remove: true})
	must.OK(t, err)
	a.stop(t)
	for path, data := range files {
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.OK(t, os.WriteFile(path, data, 0o600))
	}
	p.start("a")
	must.Come(t, "the deletion without a driver", func() bool { return len(findLeaks()) == 0 })
	if _, err := os.Stat(filepath.Join(a.cfg.StateDir, "reports", "g")); err != nil {
		t.Errorf("the sign that this host has had the VM is gone: %v", err)
	}
}

// TestStreamsEndWithTheirToken: that also holds for the streams that another host serves.
func TestStreamsEndWithTheirToken(t *testing.T) {
	t.Parallel()
	s := newRemoteSite(t)
	streams := map[string]io.Reader{}
	for host := range s.address {
		for path, protocol := range map[string]string{
			"/v1/events": "", "/v1/pairs/g/console": api.ConsoleProtocol, "/v1/pairs/g/console?recent=1": "websocket",
		} {
			resp := s.ask(host, web.Operate, http.MethodGet, path, protocol)
			if resp.StatusCode > http.StatusOK {
				t.Fatalf("%s on host %s: %s", path, host, resp.Status)
			}
			streams[path+" on host "+host] = resp.Body
		}
	}
	ended := make(chan string, len(streams))
	for name, body := range streams {
		go func() {
			_, _ = io.Copy(io.Discard, body) // any end counts
			ended <- name
		}()
	}
	must.OK(t, os.WriteFile(s.tokenFile, nil, 0o600))
	for limit := time.After(5 * time.Second); len(streams) > 0; {
		select {
		case name := <-ended:
			delete(streams, name)
		case <-limit:
			t.Fatalf("these streams continue: %q", slices.Sorted(maps.Keys(streams)))
		}
	}
	// Host a notes the end of its own two sessions, and of the two that host b has forwarded.
	must.Come(t, "the end of the sessions in the audit log", func() bool {
		entries := fetchJSON[[]api.AuditEntry](t, s.hosts["a"], "/v1/audit")
		return len(slices.DeleteFunc(entries, func(e api.AuditEntry) bool { return e.What != "console" || e.Outcome != "done" })) == 4
	})
}
