package server

import (
	"net/http"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
)

// resizeDisks gives the disks of an unprotected guest their configured sizes.
func (s *Server) resizeDisks(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	began := time.Now()
	all, err := d.Disks().Resize(r.Context())
	if err == nil || r.URL.Query().Get("poll") != "true" { // a command asks until the new size has reached the VM
		s.writeAudit(api.AuditEntry{Pair: d.Name(), What: "disk resize", Who: caller(r), Outcome: "done"}, began, err)
	}
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, all)
}
