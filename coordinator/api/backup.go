package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"colod/internal/util/jsonl"
)

// This file has the API with which a command makes a backup. The daemon holds a temporary snapshot
// of the VM's disks. The command reads that snapshot by NBD (the network block device protocol),
// and reports its progress.

// BackupRequest asks for a snapshot of a VM's disks, to be read while the VM runs.
type BackupRequest struct {
	// Take the snapshot without asking the guest agent to freeze the file systems for a moment.
	NoFreeze bool `json:"no_freeze,omitempty"`
}

// BackupSnapshot is what the disks of a VM held at one instant. The snapshot exists as long as the
// HTTP response that announced it stays open.
type BackupSnapshot struct {
	ID     string       `json:"id"`
	Pair   string       `json:"pair"`           // name of the VM
	Node   string       `json:"node"`           // host that runs the VM
	Time   time.Time    `json:"time"`           // when the snapshot was taken
	Frozen bool         `json:"frozen"`         // the guest agent had frozen the VM's file systems
	Note   string       `json:"note,omitempty"` // why the file systems were not frozen
	Disks  []BackupDisk `json:"disks"`
	// The host can also supply the VM's description and UEFI variables for this snapshot.
	Machine bool `json:"machine,omitempty"`
	// Present if the VM is shut down; two snapshots have the same value if the disks have not
	// changed between them.
	Stopped string `json:"stopped,omitempty"`
}

// BackupDisk is one disk of a snapshot.
type BackupDisk struct {
	Disk   int    `json:"disk"`   // index of the disk
	Size   int64  `json:"size"`   // size that the VM sees, in bytes
	Export string `json:"export"` // name of the disk in the NBD connection
}

// BackupAnswer is one line of the answer to a BackupRequest. The first line has the snapshot. If
// the snapshot ends before its reader has finished, another line has the reason.
type BackupAnswer struct {
	Snapshot *BackupSnapshot `json:"snapshot,omitempty"`
	Error    string          `json:"error,omitempty"`
	Code     string          `json:"code,omitempty"` // code of the error: temporary, or absent
}

// BackupProgress is the progress that the reader of a snapshot reports, for the VM's status.
type BackupProgress struct {
	Disk int `json:"disk"` // index of the disk
	// Copying or checking; at the end complete or failed, for the audit log.
	Phase string `json:"phase"`
	Done  int64  `json:"done"`  // bytes
	Total int64  `json:"total"` // bytes
	// Why the backup has failed.
	Error string `json:"error,omitempty"`
}

// Phases of a backup.
const (
	BackupCopying  = "copying"
	BackupChecking = "checking"
	BackupComplete = "complete"
	BackupFailed   = "failed"
)

// BackupStatus is a backup under way.
type BackupStatus struct {
	Since time.Time `json:"since"`
	BackupProgress
	Pace
}

var errBackupCut = WithCode(CodeTemporary, errors.New("colod has ended the backup: the host that ran the VM has failed, or the VM has moved; start the backup again"))

// reasonWait is how long after the end of a backup the daemon's reason for it may arrive.
const reasonWait = 2 * time.Second

// NBDProtocol is the protocol to which an HTTP connection is upgraded to read a snapshot.
const NBDProtocol = "nbd"

// Backup takes a snapshot of a VM's disks and calls fn with it. If the snapshot ends early, the
// context of fn is canceled with the reason as its cause. The snapshot ends when fn returns.
func (c *Client) Backup(ctx context.Context, vm string, req BackupRequest, fn func(context.Context, *BackupSnapshot) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, err := c.Open(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/backup", req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	begun := make(chan *BackupSnapshot, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for a, err := range jsonl.Read[BackupAnswer](resp.Body, MaxBody) {
			switch {
			case err != nil:
				cancel(fmt.Errorf("%w: %w", errBackupCut, err))
				return
			case a.Error != "":
				cancel(WithCode(a.Code, errors.New(a.Error)))
				return
			case a.Snapshot != nil:
				select {
				case begun <- a.Snapshot:
				default:
				}
			}
		}
		cancel(errBackupCut)
	}()
	defer func() { resp.Body.Close(); <-ended }()
	select {
	case s := <-begun:
		err := fn(ctx, s)
		if err == nil {
			c.reportBackupEnd(ctx, s, BackupProgress{Phase: BackupComplete})
			return nil
		}
		// If the snapshot has ended, fn fails before the daemon's reason arrives. Wait for that
		// reason.
		select {
		case <-ctx.Done():
		case <-time.After(reasonWait):
			c.reportBackupEnd(ctx, s, BackupProgress{Phase: BackupFailed, Error: err.Error()})
			return err
		}
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// reportBackupEnd reports to colod how a backup has ended. It ignores errors, because a lost report
// does not affect the backup.
func (c *Client) reportBackupEnd(ctx context.Context, s *BackupSnapshot, p BackupProgress) {
	ctx, cancel := context.WithTimeout(ctx, reasonWait)
	defer cancel()
	_ = c.BackupProgress(ctx, s, p)
}

// BackupRead opens an NBD connection to a snapshot.
func (c *Client) BackupRead(ctx context.Context, s *BackupSnapshot) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod/v1/pairs/"+url.PathEscape(s.Pair)+"/backup/"+url.PathEscape(s.ID)+"/read", nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", NBDProtocol)
	resp, err := c.send(r)
	if err != nil {
		return nil, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if !ok || resp.StatusCode != http.StatusSwitchingProtocols {
		resp.Body.Close()
		return nil, fmt.Errorf("read the snapshot: colod answered %s", resp.Status)
	}
	return conn, nil
}

// BackupProgress reports to colod how far the reader of a snapshot is.
func (c *Client) BackupProgress(ctx context.Context, s *BackupSnapshot, p BackupProgress) error {
	return c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(s.Pair)+"/backup/"+url.PathEscape(s.ID)+"/progress", p, nil)
}
