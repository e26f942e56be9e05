package cli

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestRecordKeepsFiles: a recording that cannot begin leaves an older one alone, and one that is
// interrupted is kept.
func TestRecordKeepsFiles(t *testing.T) {
	dir := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, "sock"))
	must.OK(t, err)
	ctx, interrupt := context.WithCancel(t.Context())
	refuse := true
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/status" {
			_, _ = w.Write([]byte("{}"))
			return
		}
		if refuse {
			http.Error(w, `{"error":"the pair is not protected"}`, http.StatusConflict)
			return
		}
		_, _ = w.Write([]byte("new"))
		_ = http.NewResponseController(w).Flush()
		for b := []byte(nil); string(b) != "new" && r.Context().Err() == nil; { // until the command has written it
			b, _ = os.ReadFile(filepath.Join(dir, "old"))
		}
		interrupt()
		<-r.Context().Done()
	})}
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	record := func(name string) (code int, said string) {
		var out bytes.Buffer
		code = execute(ctx, "", []string{"record", "g", "-o", filepath.Join(dir, name), "--socket", l.Addr().String()}, &out, &out)
		return code, out.String()
	}
	must.OK(t, os.WriteFile(filepath.Join(dir, "old"), []byte("older recording"), 0o600))
	for _, name := range []string{"old", "none"} {
		if code, said := record(name); code != exitFailed || !strings.Contains(said, "not protected") {
			t.Errorf("%s: exit status %d, %s", name, code, said)
		}
	}
	if b, err := os.ReadFile(filepath.Join(dir, "old")); err != nil || string(b) != "older recording" {
		t.Errorf("the older recording is %q, %v", b, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "none")); !os.IsNotExist(err) {
		t.Errorf("an empty file is left: %v", err)
	}
	refuse = false
	if code, said := record("old"); code != exitOK || !strings.Contains(said, "written to") {
		t.Errorf("interrupted: exit status %d, %s", code, said)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "old")); err != nil || string(b) != "new" {
		t.Errorf("the new recording is %q, %v", b, err)
	}
}
