package web

import (
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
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
		line: 1, "#" + line: 0, "# " + line: 0, "#+ a comment": 0, strings.Replace(line, " metrics ", " operate ", 1): 0,
	} {
		if all, err := parseTokens("tokens", []byte(text)); err != nil || len(all) != want {
			t.Errorf("%q has %d tokens, want %d: %v", text, len(all), want, err)
		}
	}
	if _, err := parseTokens("tokens", []byte(strings.TrimPrefix(line, "#+ "))); err == nil || !strings.Contains(err.Error(), `with "#+ "`) {
		t.Errorf("a line that an earlier release would refuse: %v", err)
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

const printRoles = `package main

import ("fmt"; "os")

func main() {
	all, err := OpenTokens(os.Args[1])
	fmt.Print(err)
	for _, token := range os.Args[2:] {
		_, id, _ := all.check(token)
		fmt.Print(" ", id.Role)
	}
}
`

// TestReleaseSkipsTheRoleMetrics gives a file to the parser of the last release without that role.
func TestReleaseSkipsTheRoleMetrics(t *testing.T) {
	const release = "bbf56c3f"
	need.Time(t)
	need.Programs(t, "git", "go")
	sources := map[string]string{"main.go": printRoles}
	for _, name := range []string{"tokens.go", "identity.go"} {
		text, err := exec.Command("git", "show", release+":coordinator/web/"+name).Output()
		need.That(t, err == nil, "a clone with the release "+release+": git fetch --unshallow")
		sources[name] = string(text)
	}
	dir, replace := t.TempDir(), map[string]string{}
	for name, text := range sources {
		text = strings.Replace(text, "package web\n", "package main\n", 1)
		replace[filepath.Join("release", name)] = filepath.Join(dir, name)
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must.OK(t, err)
	must.OK(t, os.WriteFile(filepath.Join(dir, "overlay"), overlay, 0o600))

	reader, first := makeToken(t, "grafana", Read)
	scraper, second := makeToken(t, "prometheus", metricsOnly)
	operator, third := makeToken(t, "alice", Operate)
	out, err := exec.Command("go", "run", "-overlay", filepath.Join(dir, "overlay"), "./release",
		tokensFile(t, first, second, third), reader, scraper, operator).CombinedOutput()
	if want := "<nil> read none operate"; err != nil || string(out) != want {
		t.Errorf("%s prints %q, want %q: %v", release, out, want, err)
	}
}
