package coordinator

import (
	"crypto/tls"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/server"
	"colod/coordinator/server/web"
	"colod/internal/test/must"
)

// TestRoleMetrics asks for each route of the table with a site's token of that role.
func TestRoleMetrics(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	role, err := web.ParseRole("metrics")
	must.OK(t, err)
	token, line, err := web.NewToken("prometheus", role)
	must.OK(t, err)
	_, value, _ := strings.Cut(line, "prometheus ")
	address := platformtest.FreeAddr(t)
	p.mustSet("a", "", "api.tokens.prometheus", value, "api.listen", address)

	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, Timeout: patience}
	defer client.CloseIdleConnections()
	ask := func(method, path string, header ...string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), method, "https://"+address+path, strings.NewReader(`{"token":"`+token+`"}`))
		must.OK(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		if len(header) > 0 {
			r.Header.Set(header[0], header[1])
		}
		resp, err := client.Do(r)
		if err != nil {
			return 0, err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.StatusCode, string(body)
	}
	p.await("a", "the metrics", func(api.PairStatus) bool {
		code, body := ask("GET", "/metrics")
		return code == http.StatusOK && strings.Contains(body, `colod_pair_protected{pair="g"} 1`)
	})
	if code, body := ask("HEAD", "/metrics"); code != http.StatusOK {
		t.Errorf("HEAD /metrics: %d %s", code, body)
	}
	mustRefuse := func(method, path string, header ...string) {
		t.Helper()
		if code, body := ask(method, path, header...); code != http.StatusForbidden || !strings.Contains(body, "has the role metrics") {
			t.Fatalf("%s %s %q: %d %.200s", method, path, header, code, body)
		}
	}
	n, names, wildcard := p.hosts["a"], strings.NewReplacer("{name}", "g", "{host}", "b", "{$}", ""), regexp.MustCompile(`\{.*?\}`)
	for _, pattern := range append(server.New(server.Options{Config: n.cfg}).Routes().Patterns,
		"GET /v1/session", "POST /v1/session", "DELETE /v1/session", "POST /metrics", "GET /metrics/../v1/status") {
		method, path, has := strings.Cut(wildcard.ReplaceAllString(names.Replace(pattern), "x"), " ")
		if !has {
			method, path = "GET", "/unknown"
		}
		if pattern != "GET /metrics" {
			mustRefuse(method, path)
		}
		mustRefuse(method, path, "Upgrade", "websocket")
	}
	// the page's form has the token only in the body
	mustRefuse("POST", "/v1/session", "Authorization", "")
}
