package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
	"colod/coordinator/pair"
)

// serveShutdown is a daemon whose VM has to be killed once release is closed.
func serveShutdown(t *testing.T, release <-chan struct{}) string {
	return serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		st := clitest.NewStatus("web1")
		p := &st.Pairs[0]
		p.GraceMS, p.Pending = 180_000, []string{"vm.memory=1G"}
		var answer any = st
		switch {
		case r.URL.Path == "/v1/site":
			answer = api.SiteAnswer{}
		case r.Method == http.MethodPost:
			<-release
			p.Killed, answer = pair.KilledLate, p
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
}

func TestCommandsReportAKill(t *testing.T) {
	release := make(chan struct{})
	close(release)
	socket := serveShutdown(t, release)
	for _, line := range []string{"shutdown web1", "delete web1 --keep-entry --yes", "set web1 memory=1G --restart"} {
		if code, _, said := runLine(t, socket, line); code != exitOK || !strings.Contains(said, "web1 was killed, because it did not shut down in time") {
			t.Errorf("%s: exit status %d, %q", line, code, said)
		}
		if _, out, _ := runLine(t, socket, line+" --json"); !strings.Contains(out, `"killed"`) {
			t.Errorf("%s --json: %s", line, out)
		}
	}
}

func TestStopShowsItsWait(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	o := startOnTerminal(t, 120, 24, nil, "shutdown", "web1", "--grace", "3m", "--socket", serveShutdown(t, release))
	o.await("it is powered off unless it shuts down within 3m0s")
}

func TestHostStopFailsForASlowVM(t *testing.T) {
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/stop":
			t.Error("the daemon was stopped")
		case "/v1/pairs/web1/stop":
			http.Error(w, `{"error": "the VM keeps running"}`, http.StatusConflict)
		default:
			_ = json.NewEncoder(w).Encode(clitest.NewStatus("web1"))
		}
	}))
	if code, _, said := runLine(t, socket, "host stop --with-guests --yes"); code != exitFailed || !strings.Contains(said, "the VM keeps running") {
		t.Errorf("exit status %d, %q", code, said)
	}
}
