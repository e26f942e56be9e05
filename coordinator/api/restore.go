package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"
)

// This file has the API with which a command restores a VM from a backup. It also has the requests
// that fetch a backup's data besides the disks, and that report how a backup has ended. A "regular"
// backup is one that recurs, such as the nightly one.

// BackupMachine is what a backup holds of a VM besides its disks.
type BackupMachine struct {
	// The VM's description: JSON with the keys of colod.yaml.
	Config    string `json:"config"`
	Variables []byte `json:"variables,omitempty"` // the VM's UEFI variables
	// The contents of the VM's small CD images, such as the one for cloud-init, by their paths.
	CDROMs map[string][]byte `json:"cdroms,omitempty"`
	// Value of the VM's key description, which config lacks.
	Description string `json:"description,omitempty"`
	// In the answer to a check: the VM does not run, and its images are missing or empty.
	NoImages bool `json:"no_images,omitempty"`
}

// MaxVariables bounds the UEFI variables of a VM, in bytes. Those of OVMF have 528 KiB. In a backup,
// it bounds the variables and the CD images together.
const MaxVariables = 8 << 20

// RestoreRequest describes the backup that a VM is to be restored from.
type RestoreRequest struct {
	Time  time.Time     `json:"time"` // when the backup was made
	Disks []RestoreDisk `json:"disks"`
	// The VM's UEFI variables; if absent, the VM keeps its present variables.
	Variables []byte `json:"variables,omitempty"`
}

// RestoreDisk is one disk of a backup.
type RestoreDisk struct {
	Disk  int   `json:"disk"`  // index of the disk; -1 stands for the VM's only replicated disk
	Size  int64 `json:"size"`  // size that the VM sees, in bytes
	Bytes int64 `json:"bytes"` // number of bytes that are not zeros
}

// BackupOutcome is how a regular backup of a VM has ended.
type BackupOutcome struct {
	Time time.Time `json:"time"` // when the backup ended
	// Path of the backup, or of the directory in which it was to be made.
	Path  string `json:"path"`
	Error string `json:"error,omitempty"` // why the backup has failed
	Node  string `json:"node,omitempty"`  // host on which the backup was made; colod fills this in
}

func vmPath(vm string) string { return "/v1/pairs/" + url.PathEscape(vm) }

// BackupMachine asks for the description and the UEFI variables that belong to a snapshot.
func (c *Client) BackupMachine(ctx context.Context, s *BackupSnapshot) (*BackupMachine, error) {
	m := new(BackupMachine)
	return m, c.do(ctx, http.MethodPost, vmPath(s.Pair)+"/backup/"+url.PathEscape(s.ID)+"/machine", nil, m)
}

// ReportBackup reports to this host how a regular backup has ended. A failure causes a message to
// people.
func (c *Client) ReportBackup(ctx context.Context, vm string, o BackupOutcome) error {
	return c.do(ctx, http.MethodPost, vmPath(vm)+"/backup/outcome", o, nil)
}

// CheckRestore fails if the VM cannot be restored now from the backup that req describes. It
// changes nothing. The result is the VM's present description. A request without disks asks only
// for that description.
func (c *Client) CheckRestore(ctx context.Context, vm string, req RestoreRequest) (*BackupMachine, error) {
	m := new(BackupMachine)
	req.Variables = nil
	return m, c.do(ctx, http.MethodPost, vmPath(vm)+"/restore/check", req, m)
}

// Restore gives a VM the disks of a backup. send writes their content, one disk after the other, in
// the format of package sparse. If send fails, nothing changes. The result is the snapshot of the
// disks that were replaced.
func (c *Client) Restore(ctx context.Context, vm string, req RestoreRequest, send func(io.Writer) error,
	progress func(SnapshotProgress),
) (*Snapshot, error) {
	body, w := io.Pipe()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod"+vmPath(vm)+"/restore", body)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/octet-stream")
	sent := make(chan error, 1)
	go func() {
		err := json.NewEncoder(w).Encode(req)
		if err == nil {
			err = send(w)
		}
		w.CloseWithError(err)
		sent <- err
	}()
	resp, err := c.send(r)
	body.Close()
	if bad := <-sent; err != nil {
		if bad != nil && !errors.Is(bad, io.ErrClosedPipe) && ctx.Err() == nil {
			return nil, bad
		}
		return nil, err
	}
	return readLong(ctx, resp, errSnapshotCut, snapshotParts, progress)
}
