package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"

	"colod/internal/util/sparse"
)

// Snapshot is what the disks of a VM held at one moment, and perhaps its memory. It is kept until
// it is deleted.
type Snapshot struct {
	Name   string    `json:"name"`
	Time   time.Time `json:"time"`           // the moment whose disk content the snapshot has
	Frozen bool      `json:"frozen"`         // the guest agent had frozen the VM's file systems
	Note   string    `json:"note,omitempty"` // why the file systems were not frozen
	Memory bool      `json:"memory"`         // the snapshot has the VM's memory as well
	Bytes  int64     `json:"bytes"`          // space that the snapshot takes on one host
	Nodes  []string  `json:"nodes"`          // hosts that have the snapshot
	// The snapshot belongs to a deleted VM that had the same name and the same paths.
	Foreign bool `json:"foreign,omitempty"`
	// In the answer to the request for the snapshot: why the other host does not have it yet.
	Missing string `json:"missing,omitempty"`
	// In the answer to a rollback or a restore: why colod had to kill the VM instead of shutting it
	// down.
	Killed string `json:"killed,omitempty"`
	// In the answer to a rollback: why the VM booted instead of resuming from the snapshot's
	// memory.
	Booted string         `json:"booted,omitempty"`
	Disks  []SnapshotDisk `json:"disks"`
}

// SnapshotDisk is one disk of a snapshot.
type SnapshotDisk struct {
	Disk   int    `json:"disk"`   // index of the disk in the configuration, from 0
	Size   int64  `json:"size"`   // size that the VM sees, in bytes
	Format string `json:"format"` // format of the disk's image: qcow2 or raw
	// Path of the disk's image on the primary's host; absent if the image is not there.
	Path string `json:"path,omitempty"`
}

// SnapshotRequest asks for a snapshot.
type SnapshotRequest struct {
	// Name of the snapshot; if empty, colod makes a name from the time.
	Name string `json:"name,omitempty"`
	// Take the snapshot without asking the guest agent to freeze the file systems for a moment.
	NoFreeze bool `json:"no_freeze,omitempty"`
	// Save the VM's memory as well; the VM is unprotected meanwhile.
	Memory bool `json:"memory,omitempty"`
}

// RollbackRequest asks to return a VM to a snapshot.
type RollbackRequest struct {
	// Boot the VM from the snapshot's disks, even if the snapshot has the VM's memory.
	Boot bool `json:"boot,omitempty"`
	// Accept a foreign snapshot, which belongs to a deleted VM with the same name and paths.
	Force bool `json:"force,omitempty"`
}

// SnapshotProgress is the progress of one long step of a snapshot, a rollback or a restore.
type SnapshotProgress struct {
	What  string `json:"what"`  // the step
	Done  int64  `json:"done"`  // bytes
	Total int64  `json:"total"` // bytes; 0 if the step has no size
}

// SnapshotAnswer is one line of the answer to a SnapshotRequest or a rollback. The lines report the
// progress, and the last line has the result or an error.
type SnapshotAnswer struct {
	Progress *SnapshotProgress `json:"progress,omitempty"`
	// The new snapshot; after a rollback, the snapshot of the disks that were replaced.
	Result *Snapshot `json:"result,omitempty"`
	Error  string    `json:"error,omitempty"`
}

func snapshotsPath(vm string) string { return "/v1/pairs/" + url.PathEscape(vm) + "/snapshots" }

func snapshotPath(vm, name string) string { return snapshotsPath(vm) + "/" + url.PathEscape(name) }

// Snapshots lists the snapshots of a VM, the oldest first.
func (c *Client) Snapshots(ctx context.Context, vm string) (all []Snapshot, err error) {
	err = c.do(ctx, http.MethodGet, snapshotsPath(vm), nil, &all)
	return all, err
}

// TakeSnapshot returns when the snapshot is complete. progress is called from time to time. If ctx
// ends before, the snapshot is canceled and nothing of it is left.
func (c *Client) TakeSnapshot(ctx context.Context, vm string, req SnapshotRequest, progress func(SnapshotProgress)) (*Snapshot, error) {
	return c.longSnapshot(ctx, snapshotsPath(vm), req, progress)
}

// DeleteSnapshot removes a snapshot from all hosts.
func (c *Client) DeleteSnapshot(ctx context.Context, vm, name string) error {
	return c.do(ctx, http.MethodDelete, snapshotPath(vm, name), nil, nil)
}

// Rollback gives a VM the disks of a snapshot. It returns when the VM runs with them, and is
// protected again if it was protected before. The result is the snapshot of the disks that were
// replaced.
func (c *Client) Rollback(ctx context.Context, vm, name string, req RollbackRequest, progress func(SnapshotProgress)) (*Snapshot, error) {
	return c.longSnapshot(ctx, snapshotPath(vm, name)+"/rollback", req, progress)
}

// ReadSnapshot writes the image of a disk of a snapshot into f, which is empty.
func (c *Client) ReadSnapshot(ctx context.Context, vm, name string, d SnapshotDisk, f *os.File) error {
	resp, err := c.Open(ctx, http.MethodPost, fmt.Sprintf("%s/disks/%d", snapshotPath(vm, name), d.Disk), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return sparse.Receive(resp.Body, f, MostImage(d.Size))
}

// MostImage returns the largest file size of an image with size bytes of content. A qcow2 image has
// tables besides the data.
func MostImage(size int64) int64 { return size + size>>3 + 64<<20 }

var errSnapshotCut = errors.New("colod no longer answers: colod snapshot list shows the snapshots, and colod status shows the VM's state")

func (c *Client) longSnapshot(ctx context.Context, path string, req any, progress func(SnapshotProgress)) (*Snapshot, error) {
	return long(ctx, c, path, req, errSnapshotCut, snapshotParts, progress)
}

func snapshotParts(a SnapshotAnswer) (*SnapshotProgress, *Snapshot, string) {
	return a.Progress, a.Result, a.Error
}
