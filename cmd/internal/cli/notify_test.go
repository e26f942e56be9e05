package cli

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestNotifyCommand: the command shows what each receiver answered, and its exit status tells
// whether all got the message.
func TestNotifyCommand(t *testing.T) {
	sock := filepath.Join(t.TempDir(), "api.sock")
	l, err := net.Listen("unix", sock)
	must.OK(t, err)
	code, answer := 0, ""
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method+r.URL.Path != "POST/v1/notify/test" {
			t.Errorf("%s %s", r.Method, r.URL)
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, answer)
	})}
	go func() { _ = srv.Serve(l) }()
	defer srv.Close()
	for _, c := range []struct {
		code   int
		answer string
		flags  string
		exit   int
		want   string
	}{
		{200, `{"tried":[{"way":"mail","ok":true,"answer":"mx accepted it"}]}`, "", exitOK, "mail: sent: mx accepted it\n"},
		{200, `{"tried":[{"way":"mail","ok":true,"answer":"yes"},{"way":"webhook","ok":false,"answer":"x answered 500 \u001b[2J"}]}`, "", exitFailed, "webhook: FAILED: x answered 500 \\x1b[2J\n"},
		{200, `{"tried":[{"way":"mail","ok":false,"answer":"no"}]}`, "--json", exitFailed, `"answer": "no"`},
		{409, `{"error":"nobody gets messages"}`, "", exitFailed, "colod: nobody gets messages\n"},
	} {
		code, answer = c.code, c.answer
		var out bytes.Buffer
		args := append([]string{"notify", "test", "--socket", sock}, strings.Fields(c.flags)...)
		if got := execute(t.Context(), "", args, &out, &out); got != c.exit || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit status %d, %q", c.answer, got, out.String())
		}
	}
}
