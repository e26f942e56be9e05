package api

import (
	"context"
	"net/http"
	"net/url"
)

// DiskResized is a disk that was enlarged while the VM runs. Sizes are in bytes.
type DiskResized struct {
	Disk int   `json:"disk"` // index of the disk in the configuration, from 0
	From int64 `json:"from"` // former size
	To   int64 `json:"to"`   // new size
}

// ResizeDisks gives the disks of a running, unprotected VM their configured sizes, and returns the
// disks that grew.
func (c *Client) ResizeDisks(ctx context.Context, vm string) ([]DiskResized, error) {
	var all []DiskResized
	return all, c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/disks/resize", nil, &all)
}
