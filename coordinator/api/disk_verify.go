package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"
)

// DisksVerified is what a comparison of both nodes' disks has found while the guest was protected.
// Sizes and places are in bytes.
type DisksVerified struct {
	Time      time.Time `json:"time"`      // of its end
	Took      int64     `json:"took_ms"`   // milliseconds
	Primary   string    `json:"primary"`   // the node that ran the guest
	Secondary string    `json:"secondary"` // the node whose disks were compared with its
	Compared  int64     `json:"compared"`
	Equal     bool      `json:"equal"`
	// Differs is how much differs, in blocks of 64 KiB, and Parts the first such parts.
	Differs int64      `json:"differs,omitempty"`
	Parts   []DiskPart `json:"parts,omitempty"`
	// Busy could not be judged: the guest wrote it whenever it was looked at. Unread cannot be read
	// on the primary's node.
	Busy   int64 `json:"busy,omitempty"`
	Unread int64 `json:"unread,omitempty"`
	// Partly says that a disk differs in so many places that the rest of it was not compared.
	Partly bool `json:"partly,omitempty"`
}

// DiskPart is a part of a disk.
type DiskPart struct {
	Disk   int   `json:"disk"` // its place in the configuration, from 0
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// VerifyRequest asks for a comparison of both nodes' disks.
type VerifyRequest struct {
	Rate int64 `json:"rate,omitempty"` // bytes per second that each node reads; 0: as configured
}

// VerifyAnswer is one line of the answer to a VerifyRequest: how far it is, and at the end the
// result or why there is none.
type VerifyAnswer struct {
	Progress *DiskCopy      `json:"progress,omitempty"`
	Result   *DisksVerified `json:"result,omitempty"`
	Error    string         `json:"error,omitempty"`
}

// VerifyDisks compares the disks of a protected VM on both hosts. progress is called from time to
// time. The comparison is canceled when ctx ends.
func (c *Client) VerifyDisks(ctx context.Context, pair string, req VerifyRequest, progress func(DiskCopy)) (*DisksVerified, error) {
	parts := func(a VerifyAnswer) (*DiskCopy, *DisksVerified, string) { return a.Progress, a.Result, a.Error }
	return long(ctx, c, "/v1/pairs/"+url.PathEscape(pair)+"/disks/verify", req, errVerifyCut, parts, progress)
}

var errVerifyCut = errors.New("colod has ended the comparison of the disks: the host that ran the VM has failed, or the VM has moved; start it again when the VM is protected")

// RepairDisks copies the disks of a VM to the secondary's host again, and returns when the VM is
// protected.
func (c *Client) RepairDisks(ctx context.Context, pair string) error {
	return c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(pair)+"/disks/repair", nil, nil)
}
