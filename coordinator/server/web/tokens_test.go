package web

import (
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

// TestTokensSavedByAnEditor: a byte order mark and Windows' line ends lock nobody out.
func TestTokensSavedByAnEditor(t *testing.T) {
	token, line, err := NewToken("grafana", Read)
	must.OK(t, err)
	path := filepath.Join(t.TempDir(), "tokens")
	must.OK(t, os.WriteFile(path, []byte("\ufeff"+line+"\r\n# f\xfcr Grafana\r\n"), 0o600))
	all, err := OpenTokens(path)
	must.OK(t, err)
	if _, id, ok := all.check(token); !ok || id.Name != "grafana" {
		t.Errorf("the token is not known: %+v", id)
	}
}

// TestTokensOfTheSite: each of the two files counts whatever is wrong with the other.
func TestTokensOfTheSite(t *testing.T) {
	own, ownLine := makeToken(t, "grafana", Read)
	site, siteLine := makeToken(t, "ops", Operate)
	dir := t.TempDir()
	all := &Tokens{own: tokenFile{path: filepath.Join(dir, "own")}, site: tokenFile{path: filepath.Join(dir, "site"), optional: true}}
	for _, tt := range []struct {
		what, ownText, siteText string
		own, site, broken       bool
	}{
		{"no file of the site", ownLine, "", true, false, false},
		{"both", ownLine, siteLine, true, true, false},
		{"the host's is broken", "nonsense", siteLine, false, true, true},
		{"the site's is broken", ownLine, "nonsense", true, false, true},
		{"the host's is missing", "", siteLine, false, true, true},
		{"the site's is gone again", ownLine, "", true, false, false},
	} {
		for path, text := range map[string]string{all.own.path: tt.ownText, all.site.path: tt.siteText} {
			must.OK(t, os.RemoveAll(path))
			if text != "" {
				must.OK(t, os.WriteFile(path, []byte(text), 0o600))
			}
		}
		_, _, gotOwn := all.check(own)
		_, _, gotSite := all.check(site)
		if err := all.Err(); gotOwn != tt.own || gotSite != tt.site || (err != nil) != tt.broken {
			t.Errorf("%s: the host's token counts: %t, the site's: %t, error: %v", tt.what, gotOwn, gotSite, err)
		}
	}
}
