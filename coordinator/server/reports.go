package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"colod/compare/report"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/internal/util/usertext"
)

// This file has the routes of colod report and colod record. A divergence is a difference between
// the output of a VM's two copies, and a report describes one divergence.

// reports streams a VM's divergence reports, one JSON object per line, oldest first.
func (s *Server) reports(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	f, err := reportFilter(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	enc := json.NewEncoder(w)
	if err := d.Reports.Read(f, func(x *report.Report) error {
		if r.URL.Query().Get("secrets") == "hide" {
			x = x.Conceal()
		}
		return enc.Encode(x)
	}); err != nil {
		s.log.Warn().Err(err).Msg("read reports")
	}
}

func reportFilter(r *http.Request) (f report.Filter, err error) {
	q := r.URL.Query()
	for _, t := range []struct {
		name string
		to   *time.Time
	}{{"since", &f.Since}, {"until", &f.Until}} {
		if v := q.Get(t.name); v != "" {
			if *t.to, err = usertext.ParseSince(v, time.Now()); err != nil {
				return f, fmt.Errorf("%s %w", t.name, err)
			}
		}
	}
	if v := q.Get("number"); v != "" {
		if f.Number, err = strconv.ParseUint(v, 10, 64); err != nil {
			return f, fmt.Errorf("number %q is not a report's number", v)
		}
	}
	if v := q.Get("last"); v != "" {
		if f.Last, err = strconv.Atoi(v); err != nil || f.Last < 1 {
			return f, fmt.Errorf("last %q is not a number of reports", v)
		}
	}
	return f, nil
}

func (s *Server) reportStats(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	reply(w, http.StatusOK, d.Reports.Stats())
}

// Bounds of a recording.
const (
	defaultRecording = time.Minute
	maxRecording     = time.Hour
)

// record answers colod record. It streams a recording of the input and the decisions of a VM's
// output comparison.
func (s *Server) record(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	var req struct {
		For  string `json:"for"`
		Card string `json:"card"` // MAC address
	}
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	length := defaultRecording
	if req.For != "" {
		v, err := config.ParseDuration(req.For)
		if err != nil || v.D() <= 0 || v.D() > maxRecording {
			refuse(w, http.StatusBadRequest, fmt.Sprintf("for %q is not a duration up to %s", req.For, maxRecording))
			return
		}
		length = v.D()
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	err := d.Reports.Record(ctx, req.Card, length, func() (io.Writer, func() error) {
		w.Header().Set("Content-Type", "application/vnd.colod.recording")
		return w, http.NewResponseController(w).Flush
	})
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
	}
}
