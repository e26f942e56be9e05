package coordinator

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/server/web"
	"colod/internal/test/must"
)

// TestTunnelNeedsToken: a browser at the end of an ssh tunnel gets the page only from page.sock, and
// there it has only the role of its token.
func TestTunnelNeedsToken(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	tokens := map[web.Role]string{}
	for _, role := range []web.Role{web.Read, web.Operate} {
		token, line, err := web.NewToken("may-"+role.String(), role)
		must.OK(t, err)
		name, value, _ := strings.Cut(line, " ")
		p.mustSet("a", "", "api.tokens."+name, value)
		tokens[role] = `{"token":"` + token + `"}`
	}
	a := p.hosts["a"]
	sockets := map[string]string{
		"localhost:8080": filepath.Join(a.cfg.RunDir, "page.sock"), "localhost:8081": filepath.Join(p.hosts["b"].cfg.RunDir, "page.sock"), "localhost:8082": a.cfg.API.Socket,
	}
	jar, err := cookiejar.New(nil)
	must.OK(t, err)
	client := http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", sockets[address])
	}}}
	p.await("b", "the tokens", func(api.PairStatus) bool {
		text, _ := os.ReadFile(filepath.Join(p.hosts["b"].cfg.StateDir, "site-files", "api.tokens"))
		return strings.Count(string(text), "may-") == len(tokens)
	})
	for _, step := range []struct {
		request, body string
		code          int
		answer        string
	}{
		{"GET 8082/", "", 403, "page.sock"},
		{"GET 8080/", "", 200, "Sign in"},
		{"GET 8080/v1/overview", "", 401, "token"},
		{"POST 8080/v1/pairs/g/checkpoint", "", 401, "token"},
		{"POST 8080/v1/session", tokens[web.Operate], 200, "operate"},
		{"GET 8081/v1/overview", "", 401, "token"},
		{"POST 8081/v1/session", tokens[web.Read], 200, "read"},
		{"POST 8081/v1/pairs/g/checkpoint", "", 403, "needs the role operate"},
		{"POST 8080/v1/pairs/g/checkpoint", "", 200, ""},
		{"GET 8080/v1/audit", "", 200, "may-operate"},
	} {
		method, target, _ := strings.Cut(step.request, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://localhost:"+target, strings.NewReader(step.body))
		must.OK(t, err)
		resp, err := client.Do(r)
		must.OK(t, err)
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if must.OK(t, err); resp.StatusCode != step.code || !strings.Contains(string(text), step.answer) {
			t.Errorf("%s: %d %.300s, want %d %s", step.request, resp.StatusCode, text, step.code, step.answer)
		}
	}
}
