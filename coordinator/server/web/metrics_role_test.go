package web

import (
	"crypto/x509"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	"colod/internal/test/must"
)

func TestCertificateWithSeveralRoles(t *testing.T) {
	for _, c := range []struct{ first, second, want Role }{
		{metricsOnly, NoRole, metricsOnly}, {metricsOnly, Read, Read}, {metricsOnly, Operate, Operate}, {Read, Operate, Operate},
	} {
		for _, uris := range [][]*url.URL{{RoleURI(c.first), RoleURI(c.second)}, {RoleURI(c.second), RoleURI(c.first)}} {
			if id := certificateIdentity(&x509.Certificate{URIs: uris}); id.Role != c.want {
				t.Errorf("%v has the role %s, want %s", uris, id.Role, c.want)
			}
		}
	}
}

func TestLinesWithTheRoleMetrics(t *testing.T) {
	_, line := makeToken(t, "prometheus", metricsOnly)
	for text, want := range map[string]int{
		line: 1, strings.TrimPrefix(line, "#+ "): 1, "#" + line: 0, "# " + line: 0, "#+ a comment": 0, strings.Replace(line, " metrics ", " operate ", 1): 0,
	} {
		if all, err := parseTokens("tokens", []byte(text)); err != nil || len(all) != want {
			t.Errorf("%q has %d tokens, want %d: %v", text, len(all), want, err)
		}
	}
}

// TestSessionEndsWithTheRoleMetrics: the browser must be able to sign in with another token.
func TestSessionEndsWithTheRoleMetrics(t *testing.T) {
	token, line := makeToken(t, "grafana", Read)
	path := tokensFile(t, line)
	tokens, err := OpenTokens(path)
	must.OK(t, err)
	g := NewRemote(tokens)
	hash, _, _ := tokens.check(token)
	cookie, err := g.begin(hash)
	must.OK(t, err)
	must.OK(t, os.WriteFile(path, []byte("#+ "+strings.Replace(line, " read ", " metrics ", 1)), 0o640))
	for path, want := range map[string]int{"/": http.StatusOK, "/v1/status": http.StatusUnauthorized} {
		if w := serve(g.Guard(echo), request("GET", "https://a"+path, "Cookie", cookieName+"="+cookie)); w.Code != want {
			t.Errorf("%s: %d, want %d", path, w.Code, want)
		}
	}
}
