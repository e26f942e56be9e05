package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/driver"
)

// backupRoutes registers the routes of backups and restores. The first route takes a snapshot of
// the VM's disks, and holds it for as long as its response stays open. The routes with {id} are for
// the command that reads this snapshot.
func (s *Server) backupRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	register("POST /v1/pairs/{name}/backup", s.atPrimary(s.backup))
	register("POST /v1/pairs/{name}/backup/{id}/read", s.atPrimary(s.backupRead))
	register("POST /v1/pairs/{name}/backup/{id}/progress", s.atPrimary(s.backupProgress))
	register("POST /v1/pairs/{name}/backup/{id}/machine", s.atPrimary(s.backupMachine))
	register("POST /v1/pairs/{name}/restore/check", s.atPrimary(s.checkRestore))
	register("POST /v1/pairs/{name}/restore", s.inTurn(s.atPrimary(s.restore)))
}

// backup takes a snapshot, describes it in one line of JSON, and keeps the response open. The
// snapshot ends with the response.
func (s *Server) backup(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	var req api.BackupRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	begun := false
	enc, flush := json.NewEncoder(w), http.NewResponseController(w).Flush
	say := func(a api.BackupAnswer) error {
		if err := enc.Encode(a); err != nil {
			return err
		}
		return flush()
	}
	e := api.AuditEntry{Pair: d.Name(), What: "backup", Who: caller(r)}
	err := s.audited(e, func(*api.AuditEntry) error {
		return d.Backups().Backup(ctx, req, nil, func(b *api.BackupSnapshot) error {
			begun = true
			w.Header().Set("Content-Type", "application/x-ndjson")
			w.Header().Set("Cache-Control", "no-store")
			return say(api.BackupAnswer{Snapshot: b})
		})
	})
	switch {
	case err == nil:
	case begun:
		// a client that went away needs no answer
		_ = say(api.BackupAnswer{Error: err.Error(), Code: api.CodeOf(err)})
	default:
		reply(w, http.StatusConflict, api.Error{Error: err.Error(), Code: api.CodeOf(err)})
	}
}

// backupRead turns the request's connection into an NBD connection, on which the client reads the
// backup's snapshot.
func (s *Server) backupRead(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), api.NBDProtocol) {
		refuse(w, http.StatusBadRequest, "this route answers with NBD: ask for it with the headers Connection: Upgrade and Upgrade: nbd")
		return
	}
	join, err := d.Backups().Reader(r.PathValue("id"))
	if err != nil {
		refuse(w, http.StatusNotFound, err.Error())
		return
	}
	conn, err := switchProtocol(w, api.NBDProtocol)
	if err != nil {
		s.log.Debug().Err(err).Msg("a reader of the backup was not served")
		return
	}
	if err := join(conn); err != nil {
		s.log.Warn().Err(err).Str("pair", d.Name()).Msg("a reader of the backup was cut off")
	}
}

// phases are the phases that a command may report for its backup.
var phases = []string{api.BackupCopying, api.BackupChecking, api.BackupComplete, api.BackupFailed}

// backupProgress takes the command's report of how far its backup is.
func (s *Server) backupProgress(w http.ResponseWriter, r *http.Request, _ *driver.Driver) {
	var p api.BackupProgress
	s.onVM(w, r, &p, func(_ context.Context, d *driver.Driver) (any, error) {
		if p.Disk < 0 || p.Done < 0 || p.Total < p.Done || !slices.Contains(phases, p.Phase) {
			return nil, badRequest{fmt.Errorf("progress is not between nothing and everything, or its phase is none of %q", phases)}
		}
		return struct{}{}, d.Backups().Progress(r.PathValue("id"), p)
	})
}
