package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/qmp/disk"
)

// This file has the handlers that restore a VM from a backup, and the one that gives a backup the
// VM's "description", which is its configuration. backup.go registers them.

// backupMachine answers with what a backup contains besides the disks: the VM's description and its
// UEFI variables.
func (s *Server) backupMachine(w http.ResponseWriter, r *http.Request, _ *driver.Driver) {
	s.onVM(w, r, &struct{}{}, func(_ context.Context, d *driver.Driver) (any, error) {
		return d.Backups().Machine(r.PathValue("id"))
	})
}

// checkRestore checks whether a backup's disks could be restored into the VM, if the request lists
// any. It answers with a description of the VM as it is now.
func (s *Server) checkRestore(w http.ResponseWriter, r *http.Request, _ *driver.Driver) {
	var req api.RestoreRequest
	s.onVM(w, r, &req, func(_ context.Context, d *driver.Driver) (any, error) {
		if len(req.Disks) > 0 {
			if err := d.Disks().CheckRestore(req); err != nil {
				return nil, err
			}
		}
		present, err := d.Backups().Describe()
		present.NoImages = hasNoImages(d)
		return present, err
	})
}

// hasNoImages reports whether the VM does not run, and has no image with data here.
func hasNoImages(d *driver.Driver) bool {
	if !d.Disks().Replicates() || d.QEMU() != nil {
		return false
	}
	return !slices.ContainsFunc(d.Disks().Layout().Disks, func(image disk.Disk) bool {
		blank, err := image.Blank()
		return image.Kind == disk.Replicated && !blank && !errors.Is(err, fs.ErrNotExist)
	})
}

// restore replaces the content of a VM's disks with a backup's. The request's body is a line of
// JSON, followed by that content.
func (s *Server) restore(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	req, content, err := readRestore(r.Body)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	streamProgress(s, w, r, api.AuditEntry{Pair: d.Name(), What: "restore", Args: map[string]any{"backup": req.Time}}, snapshotAnswer,
		func(ctx context.Context, tell func(api.SnapshotProgress)) (*api.Snapshot, error) {
			// The end of ctx does not interrupt a read of the body, but a deadline does.
			defer context.AfterFunc(ctx, func() { _ = http.NewResponseController(w).SetReadDeadline(time.Now()) })()
			return d.Disks().RestoreBackup(ctx, req, content, tell)
		})
}

// readRestore splits the body of a restore into its line of JSON and the content of the disks.
func readRestore(body io.Reader) (req api.RestoreRequest, content io.Reader, err error) {
	dec := json.NewDecoder(io.LimitReader(body, 2*api.MaxVariables))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&req); err != nil {
		return req, nil, fmt.Errorf("body is not what is expected: %w", err)
	}
	content = io.MultiReader(dec.Buffered(), body)
	var end [1]byte
	if _, err := io.ReadFull(content, end[:]); err != nil || end[0] != '\n' {
		return req, nil, errors.New("body is not what is expected: the disks follow the JSON object after a newline")
	}
	return req, content, nil
}
