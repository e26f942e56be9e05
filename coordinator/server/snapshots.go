package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/driver/storage"
	"colod/internal/util/sparse"
)

// This file has the routes of colod snapshot. atPrimary passes a request on to the primary's host
// (primary.go). inTurn makes it wait for other operations on the VM (turn.go). streamProgress
// answers with lines of progress, and then the result (progress.go).

// snapshotRoutes registers the routes for the snapshots of a VM's disks.
func (s *Server) snapshotRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	const path = "/v1/pairs/{name}/snapshots"
	register("GET "+path, s.atPrimary(s.snapshots))
	register("POST "+path, s.inTurn(s.atPrimary(s.takeSnapshot)))
	register("DELETE "+path+"/{snapshot}", s.inTurn(s.atPrimary(s.deleteSnapshot)))
	register("POST "+path+"/{snapshot}/rollback", s.inTurn(s.atPrimary(s.rollback)))
	register("POST "+path+"/{snapshot}/disks/{disk}", s.atPrimary(s.readSnapshot))
}

func (s *Server) snapshots(w http.ResponseWriter, _ *http.Request, d *driver.Driver) {
	all, err := d.Disks().Snapshots()
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, all)
}

func (s *Server) takeSnapshot(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	var req api.SnapshotRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	streamProgress(s, w, r, api.AuditEntry{Pair: d.Name(), What: "snapshot", Args: map[string]any{"name": req.Name}}, snapshotAnswer,
		func(ctx context.Context, tell func(api.SnapshotProgress)) (*api.Snapshot, error) {
			return d.Disks().Take(ctx, req, tell)
		})
}

func (s *Server) rollback(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	var req api.RollbackRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	name := r.PathValue("snapshot")
	streamProgress(s, w, r, api.AuditEntry{Pair: d.Name(), What: "rollback", Args: map[string]any{"snapshot": name}}, snapshotAnswer,
		func(ctx context.Context, tell func(api.SnapshotProgress)) (*api.Snapshot, error) {
			return d.Disks().Rollback(ctx, name, req, tell)
		})
}

func (s *Server) deleteSnapshot(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	name := r.PathValue("snapshot")
	e := api.AuditEntry{Pair: d.Name(), What: "delete snapshot", Args: map[string]any{"snapshot": name}, Who: caller(r)}
	switch err := s.audited(e, func(*api.AuditEntry) error { return d.Disks().Delete(r.Context(), name) }); {
	case errors.Is(err, storage.ErrNoSnapshot):
		refuse(w, http.StatusNotFound, err.Error())
	case err != nil:
		refuse(w, http.StatusConflict, err.Error())
	default:
		reply(w, http.StatusOK, struct{}{})
	}
}

// readSnapshot answers with a disk's image from a snapshot.
func (s *Server) readSnapshot(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	name, number := r.PathValue("snapshot"), r.PathValue("disk")
	index, err := strconv.Atoi(number)
	if err != nil {
		refuse(w, http.StatusBadRequest, fmt.Sprintf("%q is no number of a disk", number))
		return
	}
	e := api.AuditEntry{Pair: d.Name(), What: "read snapshot", Args: map[string]any{"snapshot": name, "disk": index}, Who: caller(r)}
	begun := false
	err = s.audited(e, func(*api.AuditEntry) error {
		f, err := d.Disks().Image(name, index)
		if err != nil {
			return err
		}
		defer f.Close()
		begun = true
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Cache-Control", "no-store")
		return sparse.Send(w, f, nil)
	})
	switch {
	case err == nil:
	case begun:
		panic(http.ErrAbortHandler) // or the client might take the partial image as complete
	case errors.Is(err, storage.ErrNoSnapshot):
		refuse(w, http.StatusNotFound, err.Error())
	default:
		refuse(w, http.StatusConflict, err.Error())
	}
}

// snapshotAnswer makes one line of the response, for streamProgress.
func snapshotAnswer(p *api.SnapshotProgress, done *api.Snapshot, problem string) any {
	return api.SnapshotAnswer{Progress: p, Result: done, Error: problem}
}
