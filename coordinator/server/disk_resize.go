package server

import (
	"net/http"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
)

// resizeDisks gives the disks of an unprotected VM their configured sizes.
func (s *Server) resizeDisks(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	began := time.Now()
	all, err := d.Disks().Resize(r.Context())
	// With poll=true, a command repeats the request until the new size has reached the VM. Its
	// failed attempts stay out of the audit log.
	if err == nil || r.URL.Query().Get("poll") != "true" {
		s.writeAudit(api.AuditEntry{Pair: d.Name(), What: "disk resize", Who: caller(r), Outcome: "done"}, began, err)
	}
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, all)
}
