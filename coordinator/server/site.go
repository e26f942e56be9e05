package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/site"
)

// The site's description holds the settings that all hosts share (docs/dev/site.md). This file has
// the routes by which clients read and change it, and both ends of its exchange between hosts.
// Package roster makes the changes.

// siteNode is what the server needs from the daemon for the site's description.
type siteNode interface {
	Site(context.Context) api.Site
	ChangeSite(ctx context.Context, q *api.SiteChange, by string, atSocket bool) (*api.SiteAnswer, error)
	ExchangeSite(settings.Exchange) (settings.Exchanged, error)
	// PrepareStart applies the pending settings of a VM that is off. That may replace its driver.
	PrepareStart(ctx context.Context, pair, by string) error
}

func (s *Server) site(w http.ResponseWriter, r *http.Request) {
	reply(w, http.StatusOK, s.node.Site(r.Context()))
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
		if answer, err = s.node.ChangeSite(r.Context(), &q, who.Name, atSocket); err == nil && e.What == "set" {
			e.Args = map[string]any{"changed": answer.Changed}
		}
		return err
	})
	switch {
	case errors.As(err, new(settings.Refusal)):
		reply(w, http.StatusBadRequest, api.Error{Error: err.Error(), Code: api.CodeWrongChange})
	case err != nil:
		refuse(w, http.StatusConflict, err.Error())
	default:
		reply(w, http.StatusOK, answer)
	}
}

// exchangeSite answers the ExchangeSite of another host.
func (s *Server) exchangeSite(w http.ResponseWriter, r *http.Request) {
	var q settings.Exchange
	if err := json.NewDecoder(io.LimitReader(r.Body, 2*settings.MaxSize)).Decode(&q); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	answer, err := s.node.ExchangeSite(q)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	reply(w, http.StatusOK, answer)
}

// ExchangeSite sends the site's description to another host, and returns that host's answer.
func (s *Server) ExchangeSite(ctx context.Context, node string, q settings.Exchange) (answer settings.Exchanged, err error) {
	text, err := json.Marshal(q)
	if err != nil {
		return answer, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod/v1/site/exchange", bytes.NewReader(text))
	if err != nil {
		return answer, err
	}
	resp, err := s.toNode(node).RoundTrip(r)
	if err != nil {
		return answer, err
	}
	defer resp.Body.Close()
	dec := json.NewDecoder(io.LimitReader(resp.Body, settings.MaxSize))
	if resp.StatusCode != http.StatusOK {
		refusal := api.Error{Error: resp.Status}
		_ = dec.Decode(&refusal) // the status is enough
		return answer, errors.New(refusal.Error)
	}
	return answer, dec.Decode(&answer)
}
