package client

import (
	"context"
	"fmt"
	"net/http"
)

// Blocks makes the lab's VM write and read a disk that has no file system, by HTTP requests to
// guest/blocks.go. Each call has a connection of its own and returns when the VM is done.
type Blocks struct {
	Dial DialFunc
	Disk string // as the VM names it: "vdb"
	// Scattered writes go to Places blocks of 4 KiB, spread evenly over the first Set bytes. Places
	// is a power of two. Write n+Places replaces write n.
	Set, Places int64
}

// Scatter makes count writes from number first on, jobs at once. Each is synced.
func (c Blocks) Scatter(ctx context.Context, first, count int64, jobs int) error {
	return c.call(ctx, http.MethodPost, count, "scattered?set=%d&places=%d&first=%d&count=%d&jobs=%d", c.Set, c.Places, first, count, jobs)
}

// ScatterUnsynced is Scatter, but each job syncs only after its last write.
func (c Blocks) ScatterUnsynced(ctx context.Context, first, count int64, jobs int) error {
	return c.call(ctx, http.MethodPost, count, "scattered?set=%d&places=%d&first=%d&count=%d&jobs=%d&once=1", c.Set, c.Places, first, count, jobs)
}

// Check fails unless the disk holds count scattered writes from number first on.
func (c Blocks) Check(ctx context.Context, first, count int64) error {
	return c.call(ctx, http.MethodGet, count, "scattered?set=%d&places=%d&first=%d&count=%d", c.Set, c.Places, first, count)
}

// Write writes bytes in a row without a sync: through the VM's page cache, or with O_DIRECT and
// one request of 1 MiB at a time.
func (c Blocks) Write(ctx context.Context, off, size int64, cached bool) error {
	if cached {
		return c.call(ctx, http.MethodPost, size, "bulk?first=%d&size=%d&cached=1", off, size)
	}
	return c.call(ctx, http.MethodPost, size, "bulk?first=%d&size=%d", off, size)
}

// Read reads bytes in a row with O_DIRECT.
func (c Blocks) Read(ctx context.Context, off, size int64) error {
	return c.call(ctx, http.MethodGet, size, "bulk?first=%d&size=%d", off, size)
}

func (c Blocks) call(ctx context.Context, method string, want int64, format string, args ...any) error {
	return c.Dial.transfer(ctx, method, "/blocks/"+c.Disk+"/"+fmt.Sprintf(format, args...), nil, want)
}
