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

// Snapshot is what the disks of a guest held at one moment, and perhaps its memory. It is kept
// until it is deleted.
type Snapshot struct {
	Name   string    `json:"name"`
	Time   time.Time `json:"time"`           // that the disks are of
	Frozen bool      `json:"frozen"`         // the guest's agent had frozen its file systems
	Note   string    `json:"note,omitempty"` // why not
	Memory bool      `json:"memory"`         // it has the guest's memory as well
	Bytes  int64     `json:"bytes"`          // that it takes on a node
	Nodes  []string  `json:"nodes"`          // that have it
	// Foreign says that it is of a deleted VM with the same name and the same paths.
	Foreign bool `json:"foreign,omitempty"`
	// Missing is why the other node does not have it yet, in the answer to the request for it.
	Missing string `json:"missing,omitempty"`
	// Killed is, in the answer to a rollback or a restore, why colod had to kill the VM instead of
	// shutting it down.
	Killed string `json:"killed,omitempty"`
	// Booted is, in the answer to a rollback, why the guest has not gone on with the memory of the
	// snapshot.
	Booted string         `json:"booted,omitempty"`
	Disks  []SnapshotDisk `json:"disks"`
}

// SnapshotDisk is one disk of a snapshot.
type SnapshotDisk struct {
	Disk   int    `json:"disk"`           // its place in the configuration, from 0
	Size   int64  `json:"size"`           // that the guest sees, bytes
	Format string `json:"format"`         // of its image: qcow2 or raw
	Path   string `json:"path,omitempty"` // of its image on the primary's node; empty if it is not there
}

// SnapshotRequest asks for a snapshot.
type SnapshotRequest struct {
	Name string `json:"name,omitempty"` // empty: made of the time
	// NoFreeze takes it without asking the guest's agent to freeze the file systems for a moment.
	NoFreeze bool `json:"no_freeze,omitempty"`
	// Memory saves the guest's memory as well. The guest is not protected meanwhile.
	Memory bool `json:"memory,omitempty"`
}

// RollbackRequest asks for a rollback.
type RollbackRequest struct {
	// Boot starts the guest from the disks of the snapshot, also if the snapshot has its memory.
	Boot bool `json:"boot,omitempty"`
	// Force accepts a foreign snapshot.
	Force bool `json:"force,omitempty"`
}

// SnapshotProgress is how far something is that takes long.
type SnapshotProgress struct {
	What  string `json:"what"`
	Done  int64  `json:"done"`  // bytes
	Total int64  `json:"total"` // bytes; 0: it has no size
}

// SnapshotAnswer is one line of the answer to a SnapshotRequest or a rollback: how far it is, and
// at the end the result or why there is none.
type SnapshotAnswer struct {
	Progress *SnapshotProgress `json:"progress,omitempty"`
	// Result is the snapshot. Of a rollback it is that of the replaced disks.
	Result *Snapshot `json:"result,omitempty"`
	Error  string    `json:"error,omitempty"`
}

func snapshotsPath(pair string) string { return "/v1/pairs/" + url.PathEscape(pair) + "/snapshots" }

func snapshotPath(pair, name string) string { return snapshotsPath(pair) + "/" + url.PathEscape(name) }

// Snapshots lists the snapshots of a VM, the oldest first.
func (c *Client) Snapshots(ctx context.Context, pair string) (all []Snapshot, err error) {
	err = c.do(ctx, http.MethodGet, snapshotsPath(pair), nil, &all)
	return all, err
}

// TakeSnapshot returns when the snapshot is complete. progress is called from time to time. If ctx
// ends before, the snapshot is canceled and nothing of it is left.
func (c *Client) TakeSnapshot(ctx context.Context, pair string, req SnapshotRequest, progress func(SnapshotProgress)) (*Snapshot, error) {
	return c.longSnapshot(ctx, snapshotsPath(pair), req, progress)
}

// DeleteSnapshot removes a snapshot from all hosts.
func (c *Client) DeleteSnapshot(ctx context.Context, pair, name string) error {
	return c.do(ctx, http.MethodDelete, snapshotPath(pair, name), nil, nil)
}

// Rollback gives a VM the disks of a snapshot. It returns when the VM runs with them, and is
// protected again if it was protected before. The result is the snapshot of the disks that were
// replaced.
func (c *Client) Rollback(ctx context.Context, pair, name string, req RollbackRequest, progress func(SnapshotProgress)) (*Snapshot, error) {
	return c.longSnapshot(ctx, snapshotPath(pair, name)+"/rollback", req, progress)
}

// ReadSnapshot writes the image of a disk of a snapshot into f, which is empty.
func (c *Client) ReadSnapshot(ctx context.Context, pair, name string, d SnapshotDisk, f *os.File) error {
	resp, err := c.Open(ctx, http.MethodPost, fmt.Sprintf("%s/disks/%d", snapshotPath(pair, name), d.Disk), nil)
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
