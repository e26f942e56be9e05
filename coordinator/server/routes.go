package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/metrics"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/server/web"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

// Routes returns the routes that the socket and the API over TLS serve. docs/reference/openapi.yaml
// describes them, and web/rights.go has the role that each needs. newHostServer has the routes for
// other hosts.
func (s *Server) Routes() *routes {
	mux := &routes{wrap: func(pattern string, h http.HandlerFunc) http.HandlerFunc {
		return addHiding(pattern, addDetach(s.ctx, s.recordFact, pattern, s.addRelay(pattern, h)))
	}}
	for _, op := range pair.Ops {
		ask := func(w http.ResponseWriter, r *http.Request) { s.ask(w, r, op) }
		if op == pair.OpStart || op == identity.OpChoose {
			ask = s.inTurn(ask)
		}
		if op.API() != "" {
			mux.HandleFunc("POST /v1/pairs/{name}/"+string(op), ask)
		}
	}
	mux.HandleFunc("GET /v1/status", s.status)
	mux.HandleFunc("GET /v1/pairs/{name}", s.vmStatus)
	mux.HandleFunc("GET /v1/cluster", s.cluster)
	mux.HandleFunc("GET /v1/audit", s.auditLog)
	mux.HandleFunc("POST /v1/maintenance", s.maintenance)
	mux.HandleFunc("DELETE /v1/nodes/{name}", s.forgetHost)
	mux.HandleFunc("POST /v1/notify/test", s.testNotify)
	mux.HandleFunc("POST /v1/reload", s.reload)
	mux.HandleFunc("POST /v1/witness/accept", s.acceptWitness)
	mux.HandleFunc("GET /v1/site", s.site)
	mux.HandleFunc("POST /v1/site", s.inTurn(s.changeSite))
	mux.HandleFunc("POST /v1/handover", s.handOver)
	mux.HandleFunc("GET /v1/drain", s.serveDrain)
	mux.HandleFunc("POST /v1/drain", s.changeDrain)
	mux.HandleFunc("POST /v1/stop", s.stopHost)
	mux.HandleFunc("POST /v1/trial", s.beginTrial)
	mux.HandleFunc("DELETE /v1/trial", s.endTrial)
	mux.HandleFunc("POST /v1/trial/look", s.lookAtTrial)
	mux.HandleFunc("POST /v1/trial/kill", s.killTrial)
	mux.HandleFunc("POST /v1/pairs/{name}/adopt", s.adopt)
	mux.HandleFunc("GET /v1/pairs/{name}/reports", s.ofVM(s.reports))
	mux.HandleFunc("GET /v1/pairs/{name}/reports/stats", s.ofVM(s.reportStats))
	mux.HandleFunc("GET /v1/pairs/{name}/reports/export", s.ofVM(s.exportReport))
	mux.HandleFunc(noteRoute, s.noteBackup)
	mux.HandleFunc("POST /v1/pairs/{name}/backup/outcome", s.backupOutcome)
	s.primaryRoutes(mux.HandleFunc)
	s.overviewRoutes(mux.HandleFunc)
	mux.HandleFunc("GET /v1/events", s.events)
	mux.HandleFunc("GET /v1/timeline", s.serveTimeline)
	mux.HandleFunc("GET /v1/pairs/{name}/series", s.points)
	mux.HandleFunc("GET /v1/pairs/{name}/checkpoints", s.ofVM(s.checkpoints))
	mux.HandleFunc("GET /v1/pairs/{name}/crashes/{id}/{file}", s.ofVM(s.crashFile))
	mux.HandleFunc("GET /metrics", metrics.Handler(metrics.NewRegistry(func() metrics.Snapshot { return s.snapshot(s.judgeStatus(s.daemon.Status())) }, stateNames())).ServeHTTP)
	web.Routes(mux.HandleFunc)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, http.StatusNotFound, api.FormatUnknownRoute(r.Method, r.URL.Path))
	})
	return mux
}

// routes is a mux that remembers its patterns, so that a test can compare them with openapi.yaml.
type routes struct {
	http.ServeMux
	Patterns []string
	wrap     func(pattern string, h http.HandlerFunc) http.HandlerFunc // may be nil
}

// HandleFunc registers a handler, as http.ServeMux does.
func (m *routes) HandleFunc(pattern string, h func(http.ResponseWriter, *http.Request)) {
	m.Patterns = append(m.Patterns, pattern)
	if m.wrap != nil {
		h = m.wrap(pattern, h)
	}
	m.ServeMux.HandleFunc(pattern, h)
}

// refuse answers with an error.
func refuse(w http.ResponseWriter, code int, text string) { reply(w, code, api.Error{Error: text}) }

// reply answers with v as JSON.
func reply(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // a client that went away needs no answer
}

// ofVM returns a handler that calls here with the driver of the VM in the request's path. It
// refuses the request if this host has no such driver.
func (s *Server) ofVM(here func(http.ResponseWriter, *http.Request, *driver.Driver)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if d := s.roster.Driver(r.PathValue("name")); d != nil {
			here(w, r, d)
			return
		}
		s.noVM(w, r)
	}
}

// noVM refuses a request about a VM for which this host has no driver.
func (s *Server) noVM(w http.ResponseWriter, r *http.Request) {
	if st, ok := s.daemon.VMStatus(r.PathValue("name")); ok { // the VM is known, but not served
		refuse(w, http.StatusConflict, st.Reason)
		return
	}
	refuse(w, http.StatusNotFound, fmt.Sprintf("host %s has no VM %q; it has %s", s.cfg.Node, r.PathValue("name"), termsafe.List(s.roster.VMNames())))
}

// body decodes a request's JSON into v, and refuses unknown fields. An empty body counts as {}.
func body(r *http.Request, v any) error {
	b, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, api.MaxBody))
	if err != nil {
		return fmt.Errorf("read body: %w", err)
	}
	if len(b) == 0 {
		return nil
	}
	if err := strictJSON(b, v); err != nil {
		return fmt.Errorf("body is not what is expected: %w", err)
	}
	return nil
}

// callerKey is the context's key for the api.AuditWho of a request from the socket or from another
// host.
type callerKey struct{}

// callerContext notes in a connection's context which process is at the other end of the socket.
func callerContext(ctx context.Context, c net.Conn) context.Context {
	if sc, ok := c.(syscall.Conn); ok {
		return context.WithValue(ctx, callerKey{}, audit.AtSocket(sc))
	}
	return ctx
}

// caller returns who made the request: the process at the unix socket, the caller that another host
// has named, or the certificate or token of the API over TLS.
func caller(r *http.Request) api.AuditWho {
	if who, ok := r.Context().Value(callerKey{}).(api.AuditWho); ok {
		return who
	}
	return api.AuditWho{Name: web.Caller(r.Context()).Name}
}

// strictJSON decodes one JSON value without unknown fields.
func strictJSON(b []byte, v any) error {
	b, err := usertext.Decode(b)
	if b == nil && err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return err
	}
	if _, err := dec.Token(); err != io.EOF {
		return errors.New("something follows the object")
	}
	return nil
}
