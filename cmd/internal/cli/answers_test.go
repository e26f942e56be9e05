package cli

import (
	"bytes"
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/client"
	"colod/internal/test/must"
)

// TestAnswers: commands say what they did, and that there is nothing rather than nothing.
func TestAnswers(t *testing.T) {
	s := newConsoleSite(t)
	for _, c := range []struct{ line, out, err string }{
		{"maintenance on g", "g: maintenance on; automatic takeovers are off", "note: automatic takeovers are OFF"},
		{"maintenance off g", "g: maintenance off; automatic takeovers are on", ""},
		{"events g --since 0s", "", ""}, // a script sees that there are none
		{"events g", "  g started on host a.\n", ""},
		{"events g --raw", "  g  idle -> ", ""},
		{"events g --json", `"from":"idle"`, ""},
		{"events g --json --sentences", `"kind":"started"`, ""},
	} {
		var out, said bytes.Buffer
		args := append(strings.Fields(c.line), "--socket", s.socket["a"])
		if got := execute(t.Context(), "", args, &out, &said); got != exitOK || !strings.Contains(out.String(), c.out) || !strings.HasPrefix(said.String(), c.err) || (c.err == "") != (said.Len() == 0) {
			t.Errorf("%s: exit status %d, %q, %q", c.line, got, out.String(), said.String())
		}
	}
	startOnTerminal(t, 120, 24, nil, "events", "g", "--since", "0s", "--socket", s.socket["a"]).await("no events in this time")
}

// TestSilentDaemon: a daemon that hangs accepts connections and answers nothing. Commands say so,
// and none waits longer than it was told.
func TestSilentDaemon(t *testing.T) {
	sock := filepath.Join(t.TempDir(), "api.sock")
	l, err := net.Listen("unix", sock)
	must.OK(t, err)
	defer l.Close()
	for _, c := range []struct {
		line string
		want string
		code int
	}{
		{"checkpoint", "colod: colod accepts connections, but does not answer", exitUnreachable},
		{"checkpoint g", "colod: checkpoint g: no result within 20ms; it continues", exitFailed},
		{"maintenance on g", "colod: maintenance g: no result within 20ms; it continues", exitFailed},
		{"maintenance on", "colod: maintenance on: no result within 20ms; it continues", exitFailed},
		{"adopt g --monitor /m", "colod: adopt g: no result within 20ms; it continues", exitFailed},
		{"release g", "colod: release g: no result within 20ms; it continues", exitFailed},
		{"disk resize g", "colod: enlarge the disks of g: no result within 20ms; it continues", exitFailed},
		{"host stop", "colod: stop: no result within 20ms; it continues", exitFailed},
	} {
		var said bytes.Buffer
		args := append(strings.Fields(c.line), "--timeout", "20ms", "--socket", sock)
		if got := execute(t.Context(), "", args, &said, &said); got != c.code || !strings.HasPrefix(said.String(), c.want) {
			t.Errorf("%s: exit status %d, %q", c.line, got, said.String())
		}
	}
	// Questions have no --timeout.
	defer func(was time.Duration) { client.AnswerTimeout = was }(client.AnswerTimeout)
	client.AnswerTimeout = 20 * time.Millisecond
	for _, line := range []string{
		"status", "host list", "host remove b", "audit", "events", "events g --follow", "report list", "report list g", "report show 1", "report export g", "report summary g", "report suggest g", "report stats g",
		"console", "console g", "console g --log", "vnc", "vnc g", "backup g " + filepath.Join(t.TempDir(), "g.qcow2"), "record g -o " + filepath.Join(t.TempDir(), "g.rec"), "trial", "trial --remove",
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		var said bytes.Buffer
		want := "colod: colod accepts connections, but does not answer"
		if got := execute(ctx, "", append(strings.Fields(line), "--socket", sock), &said, &said); got != exitUnreachable || !strings.HasPrefix(said.String(), want) || ctx.Err() != nil {
			t.Errorf("%s: exit status %d, %q", line, got, said.String())
		}
		cancel()
	}
	client.AnswerTimeout = time.Hour
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	var said bytes.Buffer
	if got := execute(interrupted, "", []string{"migrate", "g", "--socket", sock}, &said, &said); got != exitFailed || !strings.Contains(said.String(), "interrupted; nothing was done") {
		t.Errorf("Ctrl-C before the request: exit status %d, %q", got, said.String())
	}
	if got := execute(interrupted, "", []string{"migrate", "g", "--force", "--socket", sock}, &said, &said); got != exitFailed || !strings.Contains(said.String(), "interrupted; colod may carry on with it, see colod status") {
		t.Errorf("Ctrl-C: exit status %d, %q", got, said.String())
	}
}
