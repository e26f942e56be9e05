package cli

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/site/hostapi"
)

// TestWaiting: a command begins when its obstacle has ended, and never if it may not wait that
// long.
func TestWaiting(t *testing.T) {
	for flags, refusal := range map[string]string{"": "", "--no-wait": "nothing was done", "--timeout 5s": "has not ended within 5s"} {
		var polls, begunAt atomic.Int32
		socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var answer any = clitest.NewVM("web1")
			if strings.HasSuffix(r.URL.Path, "/checkpoint") {
				begunAt.Store(polls.Load())
			} else if strings.HasSuffix(r.URL.Path, "/wait") && (polls.Add(1) < 3 || refusal != "") {
				answer = hostapi.WaitAnswer{Busy: hostapi.Copying}
			}
			_ = json.NewEncoder(w).Encode(answer)
		}))
		code, _, said := runLine(t, socket, "checkpoint web1 "+flags)
		if at := begunAt.Load(); refusal == "" && (at != 3 || code != exitOK) || refusal != "" && (at != 0 || code != exitFailed || !strings.Contains(said, refusal)) {
			t.Errorf("%q: begun after %d questions, exit status %d, %s", flags, at, code, said)
		}
	}
}

// TestLateAnswerEndsNoWait: a command that was told to wait does not begin because the daemon is slow.
func TestLateAnswerEndsNoWait(t *testing.T) {
	var polls atomic.Int32
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = clitest.NewVM("web1")
		var q hostapi.WaitRequest
		if strings.HasSuffix(r.URL.Path, "/checkpoint") {
			t.Error("the command has begun")
		} else if strings.HasSuffix(r.URL.Path, "/wait") && json.NewDecoder(r.Body).Decode(&q) == nil && !q.Done {
			if answer = (hostapi.WaitAnswer{Busy: hostapi.Copying}); polls.Add(1) > 1 {
				<-r.Context().Done()
			}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	if code, _, said := runLine(t, socket, "checkpoint web1 --timeout 3s"); code != exitFailed || !strings.Contains(said, "has not ended within 3s") {
		t.Errorf("exit status %d, %s", code, said)
	}
}

// TestMovesDoNotWaitForBackups: Pacemaker and the playbooks move a VM within a time limit.
func TestMovesDoNotWaitForBackups(t *testing.T) {
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = clitest.NewVM("web1")
		var q hostapi.WaitRequest
		if json.NewDecoder(r.Body).Decode(&q) == nil && slices.Contains(q.For, hostapi.Backup) {
			answer = hostapi.WaitAnswer{Busy: "a backup is under way"}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	for line, waits := range map[string]bool{"migrate web1": false, "migrate web1 b": false, "snapshot create web1": true} {
		if code, _, said := runLine(t, socket, line+" --no-wait"); strings.Contains(said, "a backup is under way") != waits || (code == exitOK) == waits {
			t.Errorf("%s: exit status %d, %s", line, code, said)
		}
	}
}
