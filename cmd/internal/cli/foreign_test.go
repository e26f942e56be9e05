package cli

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// evilText is what a VM, a file or another host may put into the text that a command shows.
const evilText = "\x1b[2J\x1b]0;owned\x07 all is well"

// TestErrorsArePlainText: what a command prints of others' words cannot take the terminal over.
func TestErrorsArePlainText(t *testing.T) {
	sock := filepath.Join(t.TempDir(), "api.sock")
	l, err := net.Listen("unix", sock)
	must.OK(t, err)
	srv := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		fmt.Fprintf(w, `{"error": %s}`, "\"\\u001b[2J\\u001b]0;owned\\u0007 all is well\"")
	})}}
	srv.Start()
	defer srv.Close()
	for _, args := range [][]string{
		{"maintenance", "on", "g", "--socket", sock},
		{"checkpoint", "g", "--socket", sock},
		{"disk", "resize", "g", "--socket", sock},
		{"config", "check", filepath.Join(t.TempDir(), evilText)},
		{"replay", filepath.Join(t.TempDir(), evilText)},
		{evilText},
	} {
		var out bytes.Buffer
		if code := execute(t.Context(), "", args, &out, &out); code == exitOK || !strings.Contains(out.String(), "all is well") || strings.ContainsAny(out.String(), "\x1b\x07") {
			t.Errorf("%.30q: exit status %d, %q", args, code, out.String())
		}
	}
}

// TestLogIsPlainText: the same for a log that people read on a terminal.
func TestLogIsPlainText(t *testing.T) {
	var out bytes.Buffer
	log, _, err := newLogger(config.Log{Level: "info", Format: "console"}, &out)
	must.OK(t, err)
	log.Warn().Str("reason", evilText).Err(fmt.Errorf("%s", evilText)).Msg(evilText)
	if n := strings.Count(out.String(), "all is well"); n != 3 || strings.ContainsAny(out.String(), "\x1b\x07") {
		t.Errorf("%q", out.String())
	}
}
