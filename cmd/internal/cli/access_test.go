package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

func TestNewTokenExpires(t *testing.T) {
	socket, take := recordRequests(t, "web1")
	_, out, _ := runLine(t, socket, "access create alice --json")
	var made struct{ Expires time.Time }
	must.OK(t, json.Unmarshal([]byte(out), &made))
	if days := time.Until(made.Expires).Hours() / 24; days < 364 || days > 365 {
		t.Errorf("the token lasts for %.1f days: %s", days, out)
	}
	if sent := take(); !strings.HasSuffix(sent, " "+made.Expires.Format(time.RFC3339)+`"}}`) {
		t.Errorf("the site does not get the token's end: %s", sent)
	}
	runLine(t, socket, "access create alice --days 0")
	if sent := take(); len(strings.Fields(sent)) != len(strings.Fields("POST site ROLE HASH")) {
		t.Errorf("a token without an end is sent as %s", sent)
	}
}

// TestAccessBesideOlderHost: no command reports success for what one host does not do.
func TestAccessBesideOlderHost(t *testing.T) {
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Cluster{Nodes: []api.ClusterNode{
			{Node: registry.Node{Name: "a", Answers: registry.Features()}}, {Node: registry.Node{Name: "b", Answers: []string{"site"}}},
		}})
	}))
	for line, fails := range map[string]bool{
		"access create alice": true, "access create alice --days 0": false, "access delete alice --certificate": true, "access delete alice": false,
	} {
		if code, _, errs := runLine(t, socket, line); (code != 0) != fails || strings.Contains(errs, "host b has an older") != fails {
			t.Errorf("%s: exit status %d: %s", line, code, errs)
		}
	}
}
