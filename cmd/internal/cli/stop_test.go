package cli

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"colod/cmd/internal/cli/clitest"
)

// TestStopAsksOnATerminal: the daemon ends only after the word, and no script is asked.
func TestStopAsksOnATerminal(t *testing.T) {
	var stops atomic.Int32
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/stop" {
			stops.Add(1)
		}
		st := clitest.NewStatus("web1", "db1", "off1")
		st.Pairs[1].Speaker, st.Pairs[1].Standby, st.Pairs[1].Role = "b", "a", "secondary"
		st.Pairs[2].Speaker, st.Pairs[2].Standby, st.Pairs[2].Role, st.Pairs[2].State = "", "", "none", "stopped"
		_ = json.NewEncoder(w).Encode(st)
	}))
	expectStops := func(t *testing.T, want int32) {
		t.Helper()
		if got := stops.Swap(0); got != want {
			t.Fatalf("the daemon was stopped %d times, want %d", got, want)
		}
	}
	for name, keys := range map[string]string{"Enter": "\n", "a guest's name": "web1\n", "Ctrl-C": "\x03", "Ctrl-D": "\x04"} {
		t.Run(name, func(t *testing.T) {
			o := startOnTerminal(t, 120, 24, nil, "host", "stop", "--socket", socket)
			o.await("Type stop to continue")
			o.write(keys)
			select {
			case err := <-o.ended:
				if err == nil {
					t.Fatalf("it succeeded: %q", o.text())
				}
			case <-time.After(time.Minute):
				t.Fatalf("it did not end: %q", o.text())
			}
			o.await("nothing was done")
			expectStops(t, 0)
		})
	}

	o := startOnTerminal(t, 120, 24, nil, "host", "stop", "--socket", socket)
	o.await("These VMs keep running, but unprotected: web1, db1.")
	o.await("colod shutdown VM")
	o.write("stop\n")
	o.end()
	expectStops(t, 1)

	o = startOnTerminal(t, 120, 24, nil, "host", "stop", "--with-guests", "--socket", socket)
	o.await("These VMs are shut down: web1.")
	o.await("These VMs keep running, but unprotected: db1.")
	o.write("stop\n")
	o.end()
	expectStops(t, 1)

	for _, flag := range []string{"--yes", "--json"} {
		startOnTerminal(t, 120, 24, nil, "host", "stop", flag, "--socket", socket).end()
		expectStops(t, 1)
	}
	// As in a module of Ansible, or a script that is started on a terminal.
	startProgramOnTerminal(t, 120, 24, nil, "sh", "-c", "colod host stop --socket "+socket+" >/dev/null").end()
	expectStops(t, 1)
	if out, err := exec.Command("colod", "host", "stop", "--socket", socket).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("without a terminal: %v, %q", err, out)
	}
	expectStops(t, 1)
}
