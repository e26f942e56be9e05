package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/site"
)

// The site's description holds the settings that all hosts share (package site). This file has the
// routes by which clients read and change it, and the route by which another host exchanges it.
// Package roster makes the changes, and asks the other hosts.

func (s *Server) site(w http.ResponseWriter, r *http.Request) {
	reply(w, http.StatusOK, s.roster.Site(r.Context()))
}

// changeSite changes settings, or adds or removes a VM or a host, as the request's fields say.
func (s *Server) changeSite(w http.ResponseWriter, r *http.Request) {
	var q api.SiteChange
	if err := body(r, &q); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	who := caller(r)
	// On this route, only a request from the unix socket has a caller in its context. Some changes,
	// such as adding a host, are allowed only from there.
	_, atSocket := r.Context().Value(callerKey{}).(api.AuditWho)
	var answer *api.SiteAnswer
	err := s.audited(api.AuditEntry{Pair: q.Pair, What: "set", Who: who}, func(e *api.AuditEntry) (err error) {
		// Only the keys are logged, because the request's values may be secrets.
		e.Args = map[string]any{"keys": slices.Concat(slices.Sorted(maps.Keys(q.Set)), slices.Sorted(maps.Keys(q.Append)), q.Unset)}
		if q.Remove {
			e.What, e.Args = "remove", map[string]any{"images": q.Images}
		}
		if q.Entry != "" {
			e.What, e.Args = "add", map[string]any{"check": q.Check}
		}
		if q.AddHost != "" {
			e.What, e.Args = "add host", map[string]any{"node": q.AddHost}
		}
		if q.RemoveHost != "" {
			e.What, e.Args = "remove host", map[string]any{"node": q.RemoveHost, "check": q.Check, "force": q.Force}
		}
		if answer, err = s.roster.ChangeSite(r.Context(), &q, who.Name, atSocket); err != nil {
			return err
		}
		answer.Changed = listChanged(&q, answer)
		s.timeline.RecordChange(q.Pair, answer.Changed)
		if e.What == "set" {
			e.Args = map[string]any{"changed": answer.Changed}
		}
		return nil
	})
	switch {
	case errors.As(err, new(site.Refusal)):
		reply(w, http.StatusBadRequest, api.Error{Error: err.Error(), Code: api.CodeWrongChange})
	case err != nil:
		refuse(w, http.StatusConflict, err.Error())
	default:
		reply(w, http.StatusOK, answer)
	}
}

// listChanged returns the settings that a request has changed. A disk or card whose addition was
// still pending leaves no setting that the roster could list, so its removal is listed here.
func listChanged(q *api.SiteChange, answer *api.SiteAnswer) []api.Setting {
	switch {
	case len(answer.Changed) > 0:
	case q.RemoveDisk != nil:
		return []api.Setting{{Pair: q.Pair, Key: fmt.Sprintf("disks[%d]", *q.RemoveDisk), Value: "(removed)"}}
	case q.RemoveCard != nil:
		return []api.Setting{{Pair: q.Pair, Key: fmt.Sprintf("networks[%d]", *q.RemoveCard), Value: "(removed)"}}
	}
	return answer.Changed
}

// exchangeSite answers another host that sends its description of the site.
func (s *Server) exchangeSite(w http.ResponseWriter, r *http.Request) {
	var q site.Exchange
	if err := json.NewDecoder(io.LimitReader(r.Body, 2*site.MaxSize)).Decode(&q); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	answer, err := s.roster.ExchangeSite(q)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	reply(w, http.StatusOK, answer)
}
