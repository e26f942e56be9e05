package server

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
)

// With the query detach=true, an operation outlives its request. The web page asks for that,
// because a reload ends all of its requests. Commands do not, so that Ctrl-C interrupts them.
//
// The host that was asked keeps the request going, also if it passes it on to another host. If the
// operation fails after its client has gone, the timeline gets the error.

// detachable has the routes that can be detached, each with its purpose for the timeline. A route
// that works for as long as its client stays, such as a recording, must not be listed.
var detachable = map[string]string{
	"POST /v1/hosts/{host}/drain":                         "drain host {host}",
	"POST /v1/hosts/{host}/resume":                        "resume host {host}",
	"POST /v1/hosts/{host}/pairs/{name}/backup":           "back up {name}",
	"POST /v1/pairs/{name}/start":                         "start {name}",
	"POST /v1/pairs/{name}/stop":                          "shut down {name}",
	"POST /v1/pairs/{name}/restart":                       "restart {name}",
	"POST /v1/pairs/{name}/reboot":                        "reset {name}",
	"POST /v1/pairs/{name}/protect":                       "protect {name}",
	"POST /v1/pairs/{name}/migrate":                       "migrate {name}",
	"POST /v1/pairs/{name}/failover":                      "fail {name} over",
	"POST /v1/pairs/{name}/maintenance":                   "change the maintenance of {name}",
	"POST /v1/pairs/{name}/snapshots":                     "take a snapshot of {name}",
	"POST /v1/pairs/{name}/snapshots/{snapshot}/rollback": "roll {name} back to snapshot {snapshot}",
	"DELETE /v1/pairs/{name}/snapshots/{snapshot}":        "delete snapshot {snapshot} of {name}",
}

// addDetach wraps the handler of a detachable route, and returns other handlers unchanged. A
// detached operation is cancelled only when running ends. record gets a failure that no client has
// seen.
func addDetach(running context.Context, record func(timeline.Fact), pattern string, next http.HandlerFunc) http.HandlerFunc {
	purpose, isDetachable := detachable[pattern]
	if !isDetachable {
		return next
	}
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if query.Get("detach") != "true" {
			next(w, r)
			return
		}
		ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
		defer cancel()
		defer context.AfterFunc(running, cancel)()
		detached := r.Clone(ctx)
		query.Del("detach") // or a second host would report the failure too
		detached.URL.RawQuery = query.Encode()
		out := &detachedWriter{ResponseWriter: w}
		// This text stays if the handler aborts, as it does when the other host is lost.
		answer := api.Error{Error: "the answer broke off, so the outcome is not known"}
		defer func() {
			if answer.Error != "" && r.Context().Err() != nil {
				names := strings.NewReplacer("{host}", r.PathValue("host"), "{name}", r.PathValue("name"), "{snapshot}", r.PathValue("snapshot"))
				record(timeline.Fact{Kind: timeline.RequestFailed, VM: r.PathValue("name"), Detail: names.Replace(purpose) + " failed: " + answer.Error})
			}
		}()
		next(out, detached)
		answer = api.Error{}
		_ = json.Unmarshal(out.lastLine, &answer) // a refusal and a stream's last line both have the field error
	}
}

// detachedWriter hides from a handler that its client has gone, and keeps the response's last line.
type detachedWriter struct {
	http.ResponseWriter
	lastLine []byte
}

func (w *detachedWriter) Write(b []byte) (int, error) {
	w.lastLine = append(w.lastLine, b...)
	w.lastLine = w.lastLine[bytes.LastIndexByte(bytes.TrimSuffix(w.lastLine, []byte("\n")), '\n')+1:]
	_, _ = w.ResponseWriter.Write(b)
	return len(b), nil
}

// Flush implements http.Flusher.
func (w *detachedWriter) Flush() { _ = http.NewResponseController(w.ResponseWriter).Flush() }
