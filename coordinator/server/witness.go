package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/site/witnessmove"
)

// This file answers colod witness accept, which makes all hosts change to a new witness. Package
// witnessmove has the procedure, and this file carries its requests between the hosts. A "move"
// asks one host to use the new witness. A host's "report" has its witness and the ownership records
// that it knows.

// maxWitnessReport is the most bytes that are read of another host's report.
const maxWitnessReport = 16 << 20

// acceptLimit is the timeout for a change of the witness.
const acceptLimit = time.Minute

func (s *Server) acceptWitness(w http.ResponseWriter, r *http.Request) {
	var req api.WitnessRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	// The change continues if the client goes away, because a half-done change would leave the
	// hosts without a witness.
	ctx, cancel := context.WithTimeout(s.ctx, acceptLimit)
	defer cancel()
	var a api.WitnessAnswer
	e := api.AuditEntry{What: "accept witness", Who: caller(r), Args: map[string]any{"force": req.Force}}
	if req.Force {
		begun := e
		begun.Outcome = "begun"
		s.audit.Write(begun)
	}
	err := s.audited(e, func(e *api.AuditEntry) (err error) {
		former := ""
		if req.Endpoint != "" {
			former, err = witnessmove.Relocate(ctx, witnessSite{s, e.Who}, s.cfg.Node, req.Endpoint)
		}
		if err == nil {
			a, err = s.daemon.AcceptWitness(ctx, witnessSite{s, e.Who}, req.Force)
		}
		if err != nil && former != "" {
			err = fmt.Errorf("%w. Hosts that have reached %s now look for the witness there. To go back: colod witness accept --endpoint %s", err, req.Endpoint, former)
		}
		e.Args = map[string]any{"force": req.Force, "endpoint": req.Endpoint, "identity": a.Identity, "moved": a.Moved, "missing": a.Missing}
		return err
	})
	switch {
	case errors.Is(err, witnessmove.ErrSilent):
		refuse(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		refuse(w, http.StatusConflict, err.Error())
	default:
		reply(w, http.StatusOK, a)
	}
}

// answerWitness answers another host that leads a change of the witness. The body is the move to
// make, or null if that host only wants this host's report.
func (s *Server) answerWitness(w http.ResponseWriter, r *http.Request) {
	var move *witnessmove.Move
	if err := body(r, &move); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	var report witnessmove.Report
	answer := func(*api.AuditEntry) (err error) {
		report, err = s.daemon.AnswerWitness(r.Context(), move)
		return err
	}
	var err error
	if move == nil {
		err = answer(nil)
	} else {
		err = s.audited(api.AuditEntry{What: "accept witness", Who: caller(r), Args: map[string]any{"force": move.Force, "identity": move.To, "endpoint": move.Endpoint}}, answer)
	}
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, report)
}

// witnessSite implements witnessmove.Site. It sends requests to the hosts in the name of the caller
// who.
type witnessSite struct {
	s   *Server
	who api.AuditWho
}

// Ask sends a move to one host, which may be this one, and returns that host's report. A nil move
// only asks for the report.
func (ws witnessSite) Ask(ctx context.Context, host string, move *witnessmove.Move) (report witnessmove.Report, err error) {
	s := ws.s
	switch peer := s.peers.Peer(host); {
	case host == s.cfg.Node:
		return s.daemon.AnswerWitness(ctx, move)
	case peer == nil && s.peers.Connected(host):
		return report, errors.New("it has only just connected; try again")
	case peer == nil:
		return report, witnessmove.ErrAbsent
	}
	text, _ := json.Marshal(move) // never fails
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod/v1/witness", bytes.NewReader(text))
	if err != nil {
		return report, err
	}
	r.Header.Set(headerCaller, ws.who.Name)
	resp, err := s.peers.API(host).RoundTrip(r)
	if err != nil {
		return report, fmt.Errorf("%w; when it answers, run again: colod witness accept", err)
	}
	defer resp.Body.Close()
	answer := json.NewDecoder(io.LimitReader(resp.Body, maxWitnessReport))
	if resp.StatusCode != http.StatusOK {
		refusal := api.Error{Error: resp.Status}
		_ = answer.Decode(&refusal) // without a message, the HTTP status is the error
		return report, errors.New(refusal.Error)
	}
	return report, answer.Decode(&report)
}
