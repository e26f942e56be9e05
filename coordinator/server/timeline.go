package server

import (
	"net/http"
	"strconv"
	"time"

	"colod/coordinator/health/timeline"
)

// The timeline tells in plain sentences what has happened to the site's VMs and hosts. This file
// serves it, and adds the facts that only the API learns of. events.go serves the raw events.

// serveTimeline answers a client with the entries that its query selects. Another host gets all
// entries, to merge them with its own.
func (s *Server) serveTimeline(w http.ResponseWriter, r *http.Request) {
	if isFromHost(r) {
		reply(w, http.StatusOK, s.timeline.All())
		return
	}
	q, err := parseEventQuery(r, time.Now())
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	list := s.timeline.Select(q.Pair, q.Since)
	if text := r.URL.Query().Get("limit"); text != "" {
		limit, err := strconv.Atoi(text)
		if err != nil || limit < 1 {
			refuse(w, http.StatusBadRequest, "limit "+strconv.Quote(text)+" is not a positive number")
			return
		}
		list.Entries = list.Entries[max(len(list.Entries)-limit, 0):]
	}
	// A client that has this list already does not get the entries again.
	if r.URL.Query().Get("known") == list.Digest {
		list.Entries = list.Entries[:0]
	}
	reply(w, http.StatusOK, list)
}

// recordFact adds a fact about this host to the timeline.
func (s *Server) recordFact(f timeline.Fact) {
	f.Host = s.cfg.Node
	s.timeline.Record(time.Now(), f)
}

// noteRoute is the route of noteBackup. It is never relayed, because the timeline's entry must name
// the host that has the backup's files.
const noteRoute = "POST /v1/pairs/{name}/backup/note"

// noteBackup adds the success or failure of any backup to the timeline. The command reports that,
// because only it knows the backup's files.
func (s *Server) noteBackup(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if err := s.checkAskedHere(r, "the note of a backup"); err != nil {
		refuse(w, http.StatusForbidden, err.Error())
		return
	}
	if s.roster.Driver(name) == nil && s.findHostOf(r.Context(), name) == "" {
		s.noVM(w, r)
		return
	}
	var note timeline.BackupNote
	if err := body(r, &note); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	f := timeline.Fact{Kind: timeline.BackedUp, VM: name, Detail: note.Path, Backup: note}
	if note.Error != "" {
		f.Kind, f.Detail = timeline.BackupFailed, note.Error
	} else if note.Path == "" {
		refuse(w, http.StatusBadRequest, "path is missing")
		return
	}
	s.recordFact(f)
	reply(w, http.StatusOK, struct{}{})
}
