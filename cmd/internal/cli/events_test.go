package cli

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
)

// TestFollowSentences: each sentence is printed once, also one that arrives late from another host.
func TestFollowSentences(t *testing.T) {
	entry := func(what string, age time.Duration) timeline.Entry {
		return timeline.Entry{ID: what, What: what, Rest: ".", Time: time.Now().Add(-age)}
	}
	old, first, late := entry("old", 48*time.Hour), entry("first\x1b", 0), entry("late", time.Hour)
	answers := []timeline.List{{Digest: "1", Entries: []timeline.Entry{old, first}}, {Digest: "1"}, {Digest: "2", Entries: []timeline.Entry{old, late, first}}}
	left := make(chan timeline.List, len(answers))
	for _, a := range answers {
		left <- a
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(api.NodeStatus{}) })
	mux.HandleFunc("GET /v1/events", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(api.Event{Reason: "raw"}) })
	mux.HandleFunc("GET "+timeline.Route, func(w http.ResponseWriter, r *http.Request) {
		select {
		case list := <-left:
			_ = json.NewEncoder(w).Encode(list)
		default:
			http.NotFound(w, r)
		}
	})
	args := []string{"events", "--follow", "--socket", serveSocket(t, mux)}
	var out, said bytes.Buffer
	code := execute(t.Context(), "", args, &out, &said)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if code != exitOK || len(lines) != 2 || !strings.Contains(lines[0], "  first") || !strings.HasSuffix(lines[1], "  late.") || strings.Contains(lines[0], "\x1b") {
		t.Errorf("exit status %d, %q, %q", code, &out, &said)
	}

	// The daemon now fails to list its sentences.
	out.Reset()
	if code := execute(t.Context(), "", args, &out, &said); code != exitFailed || out.Len() > 0 {
		t.Errorf("without a timeline: exit status %d, %q, %q", code, &out, &said)
	}
}
