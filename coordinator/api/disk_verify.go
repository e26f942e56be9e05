package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"
)

// DisksVerified is the result of comparing a protected VM's disks on both hosts. Sizes and offsets
// are in bytes.
type DisksVerified struct {
	Time      time.Time `json:"time"`      // when the comparison ended
	Took      int64     `json:"took_ms"`   // milliseconds
	Primary   string    `json:"primary"`   // host that ran the primary
	Secondary string    `json:"secondary"` // host whose disks were compared with the primary's
	Compared  int64     `json:"compared"`  // bytes that were compared
	Equal     bool      `json:"equal"`
	// Bytes that differ, counted in whole blocks of 64 KiB.
	Differs int64      `json:"differs,omitempty"`
	Parts   []DiskPart `json:"parts,omitempty"` // the first parts that differ
	// Bytes that could not be compared, because the VM was writing them at each attempt.
	Busy   int64 `json:"busy,omitempty"`
	Unread int64 `json:"unread,omitempty"` // bytes that cannot be read on the primary's host
	// A disk differs in so many places that the rest of it was not compared.
	Partly bool `json:"partly,omitempty"`
}

// DiskPart is a part of a disk.
type DiskPart struct {
	Disk   int   `json:"disk"` // index of the disk in the configuration, from 0
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// VerifyRequest asks for a comparison of a VM's disks on both hosts.
type VerifyRequest struct {
	Rate int64 `json:"rate,omitempty"` // bytes per second that each host reads; 0: as configured
}

// VerifyAnswer is one line of the answer to a VerifyRequest. The lines report the progress, and the
// last line has the result or an error.
type VerifyAnswer struct {
	Progress *DiskCopy      `json:"progress,omitempty"`
	Result   *DisksVerified `json:"result,omitempty"`
	Error    string         `json:"error,omitempty"`
}

// VerifyDisks compares the disks of a protected VM on both hosts. progress is called from time to
// time. The comparison is canceled when ctx ends.
func (c *Client) VerifyDisks(ctx context.Context, vm string, req VerifyRequest, progress func(DiskCopy)) (*DisksVerified, error) {
	parts := func(a VerifyAnswer) (*DiskCopy, *DisksVerified, string) { return a.Progress, a.Result, a.Error }
	return long(ctx, c, "/v1/pairs/"+url.PathEscape(vm)+"/disks/verify", req, errVerifyCut, parts, progress)
}

var errVerifyCut = errors.New("colod has ended the comparison of the disks: the host that ran the VM has failed, or the VM has moved; start it again when the VM is protected")

// RepairDisks copies the disks of a VM to the secondary's host again, and returns when the VM is
// protected. It overwrites no image that cannot be kept.
func (c *Client) RepairDisks(ctx context.Context, vm string) error {
	return c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/disks/repair", nil, nil)
}

// ForceRepairDisks is [Client.RepairDisks] with the permission to overwrite the images that the
// secondary's host has refused to overwrite because it cannot keep them.
func (c *Client) ForceRepairDisks(ctx context.Context, vm string) error {
	return c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/disks/repair?overwrite=true", nil, nil)
}
