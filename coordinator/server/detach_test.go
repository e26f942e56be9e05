package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"colod/coordinator/health/timeline"
	"colod/coordinator/server/web"
)

// goneWriter is the response to a client that has gone.
type goneWriter struct{ http.ResponseWriter }

func (goneWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }
func (goneWriter) FlushError() error         { return io.ErrClosedPipe }

func TestDetachedOperationOutlivesItsRequest(t *testing.T) {
	const pattern = "POST /v1/hosts/{host}/drain"
	const failure = `{"progress":{}}` + "\n" + `{"error":"no room"}` + "\n"
	for name, c := range map[string]struct {
		query, answer      string
		leaves, stops, cut bool // the client leaves; colod is stopped; the handler aborts
		wantEnd            bool
		wantEntry          string
	}{
		"a command's request":    {query: "json=true", answer: failure, leaves: true, wantEnd: true},
		"success":                {query: "detach=true", answer: `{"result":"ok"}` + "\n", leaves: true},
		"a failure that is seen": {query: "detach=true", answer: failure},
		"a failure unseen":       {query: "detach=true", answer: failure, leaves: true, wantEntry: "The request to drain host b failed: no room"},
		"the other host is lost": {query: "detach=true", leaves: true, cut: true,
			wantEntry: "The request to drain host b failed: the answer broke off, so the outcome is not known"},
		"colod is stopped": {query: "detach=true", stops: true, wantEnd: true},
	} {
		t.Run(name, func(t *testing.T) {
			running, stop := context.WithCancel(t.Context())
			defer stop()
			client, leave := context.WithCancel(t.Context())
			defer leave()
			entry, hasEnded := "", false
			record := func(f timeline.Fact) { entry = timeline.Describe(f).What }
			mux := http.NewServeMux()
			mux.HandleFunc(pattern, addDetach(running, record, pattern, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("detach") || r.PathValue("host") != "b" {
					t.Errorf("the handler gets %s for host %q", r.URL, r.PathValue("host"))
				}
				if c.leaves {
					leave()
				}
				if c.stops {
					stop()
					<-r.Context().Done()
				}
				err := r.Context().Err()
				for _, b := range []byte(c.answer) { // a proxy may split the lines anywhere
					_, failed := w.Write([]byte{b})
					err = errors.Join(err, failed, http.NewResponseController(w).Flush())
				}
				if hasEnded = err != nil; c.cut {
					panic(http.ErrAbortHandler)
				}
			}))
			var w http.ResponseWriter = httptest.NewRecorder()
			if c.leaves {
				w = goneWriter{w}
			}
			defer func() {
				if aborted := recover(); (aborted != nil) != c.cut || hasEnded != c.wantEnd || entry != c.wantEntry {
					t.Errorf("panic: %v; ended: %t; entry: %q", aborted, hasEnded, entry)
				}
			}()
			mux.ServeHTTP(w, httptest.NewRequestWithContext(client, http.MethodPost, "/v1/hosts/b/drain?"+c.query, nil))
		})
	}
}

func TestDetachableRoutesExist(t *testing.T) {
	for pattern := range detachable {
		if _, exists := web.ListRights()[pattern]; !exists {
			t.Errorf("there is no route %s", pattern)
		}
	}
}
