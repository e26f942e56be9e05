package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"colod/internal/anyhost"
	"colod/internal/cli/clitest"
)

// TestWaiting: a command begins when its obstacle has ended, and never if it may not wait that long.
func TestWaiting(t *testing.T) {
	for flags, refusal := range map[string]string{"": "", "--no-wait": "nothing was done", "--timeout 1s": "has not ended within 1s"} {
		var polls, begunAt atomic.Int32
		socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var answer any = clitest.NewPair("web1")
			if strings.HasSuffix(r.URL.Path, "/checkpoint") {
				begunAt.Store(polls.Load())
			} else if strings.HasSuffix(r.URL.Path, "/wait") && (polls.Add(1) < 3 || refusal != "") {
				answer = anyhost.WaitAnswer{Busy: anyhost.Copying}
			}
			_ = json.NewEncoder(w).Encode(answer)
		}))
		code, _, said := runLine(t, socket, "checkpoint web1 "+flags)
		if at := begunAt.Load(); refusal == "" && (at != 3 || code != exitOK) || refusal != "" && (at != 0 || code != exitFailed || !strings.Contains(said, refusal)) {
			t.Errorf("%q: begun after %d questions, exit status %d, %s", flags, at, code, said)
		}
	}
}
