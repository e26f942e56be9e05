package server

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"

	"colod/coordinator/api"
)

// This file has the routes of colod trial, which tests a site with a temporary VM. Package trial
// does the work.

// beginTrial starts a trial. The first line of the body is the request, and package trial reads the
// rest.
func (s *Server) beginTrial(w http.ResponseWriter, r *http.Request) {
	in := bufio.NewReaderSize(r.Body, api.MaxBody)
	line, err := in.ReadSlice('\n')
	if err == nil {
		line = append([]byte(nil), line...)
	}
	var req api.TrialRequest
	if err = errors.Join(err, strictJSON(line, &req)); err != nil {
		refuse(w, http.StatusBadRequest, "the first line of the body is not what is expected: "+err.Error())
		return
	}
	s.onTrial(w, r, "trial", func(ctx context.Context) (any, error) {
		t, err := s.trial.Begin(ctx, req, in)
		if err != nil {
			// Read the rest of the body, because a client that is still sending does not see the
			// response.
			_, _ = io.Copy(io.Discard, in)
		}
		return t, err
	})
}

func (s *Server) lookAtTrial(w http.ResponseWriter, r *http.Request) {
	var req api.TrialLook
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	s.onTrial(w, r, "", func(ctx context.Context) (any, error) { return s.trial.Look(ctx, req) })
}

func (s *Server) killTrial(w http.ResponseWriter, r *http.Request) {
	s.onTrial(w, r, "trial kill", func(ctx context.Context) (any, error) { return struct{}{}, s.trial.Kill(ctx) })
}

func (s *Server) endTrial(w http.ResponseWriter, r *http.Request) {
	// The removal of the trial's VM continues if the client goes away.
	s.onTrial(w, r, "trial end", func(context.Context) (any, error) { return struct{}{}, s.trial.End(s.ctx) })
}

// onTrial answers with the result of do. It writes an entry named what into the audit log, unless
// what is "".
func (s *Server) onTrial(w http.ResponseWriter, r *http.Request, what string, do func(context.Context) (any, error)) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	var answer any
	call := func(*api.AuditEntry) (err error) { answer, err = do(ctx); return err }
	var err error
	if what == "" {
		err = call(nil)
	} else {
		err = s.audited(api.AuditEntry{What: what, Who: caller(r)}, call)
	}
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, answer)
}
