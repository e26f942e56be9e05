package cli

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
)

// TestListsOfAllVMs: without a name, each VM is listed, and one that fails hides no other.
func TestListsOfAllVMs(t *testing.T) {
	st := clitest.NewStatus("web1", "web2", "web3")
	var fails atomic.Bool
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = struct{}{}
		switch target := r.URL.String(); {
		case target == "/v1/status":
			answer = st
		case target == "/v1/overview":
			answer = clitest.NewSite(st)
		case strings.Contains(target, "web1") && fails.Load():
			w.WriteHeader(http.StatusConflict)
			answer = map[string]string{"error": "its disk fails"}
		case strings.Contains(target, "web2/details"):
			answer = api.GuestDetails{Snapshots: []api.Snapshot{{Name: "monday"}}}
		case strings.Contains(target, "web2"):
			answer = map[string]any{"entries": []timeline.Entry{{Kind: timeline.BackedUp, Path: "/nas/monday", Host: "c"}}}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	for _, line := range []string{"backup list", "snapshot list"} {
		fails.Store(true)
		code, out, errs := runLine(t, socket, line)
		if code != exitFailed || !strings.Contains(errs, "its disk fails") || !regexp.MustCompile(`^VM .*\nweb2 .*monday.*\nweb3 +none .*\n$`).MatchString(out) {
			t.Errorf("%s: exit status %d\n%s%s", line, code, out, errs)
		}
		fails.Store(false)
		_, out, _ = runLine(t, socket, line+" --json")
		var all []struct{ Pair string }
		if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) != 1 || all[0].Pair != "web2" || !strings.Contains(out, "monday") {
			t.Errorf("%s --json: %v\n%s", line, err, out)
		}
	}
}
