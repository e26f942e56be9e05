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
