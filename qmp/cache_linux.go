package qmp

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
)

// A secondary's QEMU keeps the last checkpoint in a cache as large as the VM's memory. At a
// takeover it frees the cache while the VM is paused (colo_release_ram_cache in migration/ram.c).
// That takes about 100 ms per GiB in small pages, and a tenth of that time in huge pages. QEMU does
// not ask for huge pages there, so it gets them only on hosts that always give them. MADV_COLLAPSE
// makes huge pages whatever the host's setting is. It needs Linux 6.1 and CAP_SYS_NICE.
const (
	hugePage = 2 << 20
	// collapseLeast is how many small pages of a huge page must be in use for it to be collapsed.
	// Fewer are quick to free, and a huge page would waste memory.
	collapseLeast = 64
	// collapseGrowth is how much QEMU must have grown before the cache is examined again.
	collapseGrowth = 16 << 20
	// collapseRetry is the longest time until the cache is examined anyway, if a page was busy or
	// the host had no huge page.
	collapseRetry = time.Minute
	collapseEvery = time.Second
	// collapseRest is the pause after a collapse, as a multiple of the collapse's duration. QEMU's
	// page faults wait for a collapse.
	collapseRest = 3
)

// checkpointCache is the checkpoint cache in a secondary's QEMU.
type checkpointCache struct {
	pid     int
	process int // a pidfd
	pagemap *os.File
	huge    map[int64]bool // by address
	entries [8 * hugePage / pageSize]byte
}

// CollapseCache keeps the checkpoint cache of the secondary with this memory in huge pages, until
// ctx ends. It waits while busy reports true. It returns an error if this host does not allow that.
func (r *RAM) CollapseCache(ctx context.Context, busy func() bool) error {
	process, err := unix.PidfdOpen(r.pid, 0)
	if err != nil {
		return fmt.Errorf("open QEMU's process: %w", err)
	}
	defer unix.Close(process)
	pagemap, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", r.pid))
	if err != nil {
		return err
	}
	defer pagemap.Close()
	c := checkpointCache{pid: r.pid, process: process, pagemap: pagemap, huge: map[int64]bool{}}
	var examined int64 // QEMU's resident size when the cache was last examined
	var retry time.Time
	backOff := collapseEvery
	for bounded.Sleep(ctx, coarse.Shorten(collapseEvery)) == nil {
		size := c.readResidentSize()
		if size-examined < collapseGrowth && (retry.IsZero() || time.Now().Before(retry)) {
			continue
		}
		examined, retry = size, time.Time{}
		mappings, _ := readMappings(r.pid) // none after QEMU's end
		for _, m := range r.findCaches(mappings) {
			missed, err := c.collapseMapping(ctx, m, busy)
			if err != nil {
				return err
			}
			if missed {
				backOff = min(2*backOff, collapseRetry)
				retry = time.Now().Add(backOff)
			}
		}
	}
	return nil
}

// findCaches returns the parts of QEMU's memory that may be the cache. The kernel merges the cache
// with a mapping of any size before it, such as the checkpoint's buffer. A guard page follows the
// cache, so the cache is the end of the merged mapping.
func (r *RAM) findCaches(mappings []mapping) (caches []mapping) {
	for _, m := range mappings {
		if isVM := m.start <= r.at && r.at < m.end; m.anonymous && !isVM && m.end-m.start >= r.size {
			m.start = m.end - r.size
			caches = append(caches, m)
		}
	}
	return caches
}

func (c *checkpointCache) readResidentSize() int64 {
	var all, resident int64
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", c.pid))
	_, _ = fmt.Sscan(string(text), &all, &resident) // 0 after QEMU's end
	return resident * pageSize
}

// collapseMapping makes huge pages of the used parts of m. missed says that the host could not do
// it for some parts.
func (c *checkpointCache) collapseMapping(ctx context.Context, m mapping, busy func() bool) (missed bool, err error) {
	for at := (m.start + hugePage - 1) &^ (hugePage - 1); at+hugePage <= m.end && ctx.Err() == nil; at += hugePage {
		if c.huge[at] || c.countPresent(at) < collapseLeast {
			continue
		}
		for busy() {
			if bounded.Sleep(ctx, 10*time.Millisecond) != nil {
				return missed, nil
			}
		}
		began := time.Now()
		piece := unix.RemoteIovec{Base: uintptr(at), Len: hugePage}
		_, _, errno := unix.Syscall6(unix.SYS_PROCESS_MADVISE, uintptr(c.process), uintptr(unsafe.Pointer(&piece)), 1, unix.MADV_COLLAPSE, 0, 0)
		switch {
		case errno == 0:
			c.huge[at] = true
		case ctx.Err() != nil, errno == unix.ESRCH:
		case errno == unix.EPERM:
			return false, errors.New("colod lacks CAP_SYS_NICE; add it to CapabilityBoundingSet and AmbientCapabilities of colod.service")
		case errno == unix.ENOSYS, errno == unix.EINVAL && len(c.huge) == 0:
			return false, errors.New("the kernel cannot collapse pages; that needs Linux 6.1 with transparent huge pages")
		default:
			missed = true
		}
		_ = bounded.Sleep(ctx, collapseRest*time.Since(began))
	}
	return missed, nil
}

func (c *checkpointCache) countPresent(at int64) (pages int) {
	n, _ := c.pagemap.ReadAt(c.entries[:], 8*(at/pageSize))
	for i := 0; i+8 <= n; i += 8 {
		if binary.NativeEndian.Uint64(c.entries[i:])&pagePresent != 0 {
			pages++
		}
	}
	return pages
}
