package server

import (
	"io"
	"net/http"
	"strings"

	"colod/coordinator/driver"
)

// crashFile answers with a file that was saved when a VM crashed: the end of its console log, or a
// picture of its screen. The VM controls the content of both, so a browser must not guess their
// type.
func (s *Server) crashFile(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	f, err := d.Crashes.File(r.PathValue("id"), r.PathValue("file"))
	if record, isElsewhere := s.findRecordOfOthers(r); err != nil && isElsewhere {
		s.relay(w, r, record.Primary)
		return
	}
	if err != nil {
		refuse(w, http.StatusNotFound, err.Error())
		return
	}
	defer f.Close()
	kind := "text/plain; charset=utf-8"
	if strings.HasSuffix(r.PathValue("file"), ".png") {
		kind = "image/png"
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = io.Copy(w, f) // a client that went away needs no answer
}
