package server

import (
	"context"
	"net/http"

	"colod/coordinator/api"
	"colod/coordinator/driver"
)

// verifyDisks compares a VM's disks on its two hosts, and streams the progress as lines of JSON.
// The comparison ends with the request.
func (s *Server) verifyDisks(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	var req api.VerifyRequest
	if err := body(r, &req); err == nil && req.Rate < 0 {
		refuse(w, http.StatusBadRequest, "rate is below 0")
		return
	} else if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	line := func(p *api.DiskCopy, done *api.DisksVerified, problem string) any {
		return api.VerifyAnswer{Progress: p, Result: done, Error: problem}
	}
	streamProgress(s, w, r, api.AuditEntry{Pair: d.Name(), What: "disk verify"}, line, func(ctx context.Context, tell func(api.DiskCopy)) (*api.DisksVerified, error) {
		return d.Disks().Verify(ctx, req, tell)
	})
}

// repairDisks has the damaged disks on the secondary's host copied again.
func (s *Server) repairDisks(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	err := s.audited(api.AuditEntry{Pair: d.Name(), What: "disk repair", Who: caller(r)}, func(*api.AuditEntry) error {
		return d.Disks().Repair(r.Context(), r.URL.Query().Get("overwrite") == "true")
	})
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, struct{}{})
}
