package preflight

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/sys/diskspace"
	"colod/internal/util/usertext"
	"colod/qmp/disk"
)

// Room is the disk space that a host has reserved for copies under way, each of which brings a VM's
// disks here for a new secondary. The zero value has no reservations.
type Room struct {
	mu       sync.Mutex
	promised map[any][]growth // by owner
}

// growth is what a copy adds to the image of one disk.
type growth struct {
	disk        int
	fileSystem  uint64
	bytes, free int64
	image       config.Disk
	used        int64 // by the image before the copy
}

// Reserve refuses a secondary whose copy would fill a file system, because that would pause the
// other VMs there. Otherwise it reserves the space for owner until Release, in place of owner's
// earlier reservation. data is the result of MeasureData on the primary's host. A disk without
// a value there counts as full.
func (r *Room) Reserve(owner any, p *config.Pair, data []int64) error {
	// Measure before locking, so that storage that hangs does not keep the lock.
	written := r.measureWritten(measureGrowth(p, data))
	// Measure again, so that the free space accounts for everything in written.
	all := measureGrowth(p, data)
	r.mu.Lock()
	defer r.mu.Unlock()
	needs := map[uint64]int64{}
	for _, g := range all {
		var taken int64
		for other, promised := range r.promised {
			for _, o := range promised {
				if other != owner && o.fileSystem == g.fileSystem {
					taken += max(o.bytes-written[o.image.Path], 0)
				}
			}
		}
		if needs[g.fileSystem] += g.bytes; needs[g.fileSystem] <= max(g.free-taken, 0) {
			continue
		}
		cure := "make room, or use a bigger one"
		if needs[g.fileSystem] <= g.free {
			cure = fmt.Sprintf("other copies have reserved %s, so wait for them, or make room", usertext.FormatSize(uint64(taken)))
		}
		return fmt.Errorf("disk %d: the copy needs %s more in the file system of %s, which has %s free: %s",
			g.disk, usertext.FormatSize(uint64(needs[g.fileSystem])), p.Disks[g.disk].Path, usertext.FormatSize(uint64(g.free)), cure)
	}
	if r.promised == nil {
		r.promised = map[any][]growth{}
	}
	r.promised[owner] = all
	return nil
}

// measureWritten returns, by the image's path, how much of its reservation each copy has filled. It
// looks only at the file systems that occur in beside.
func (r *Room) measureWritten(beside []growth) map[string]int64 {
	r.mu.Lock()
	all := slices.Concat(slices.Collect(maps.Values(r.promised))...)
	r.mu.Unlock()
	written := map[string]int64{}
	for _, o := range all {
		if slices.ContainsFunc(beside, func(g growth) bool { return g.fileSystem == o.fileSystem }) {
			written[o.image.Path] = max(readImage(o.image).used-o.used, 0)
		}
	}
	return written
}

// Release ends a reservation, if there is one.
func (r *Room) Release(owner any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.promised, owner)
}

// measureGrowth returns how much a copy would add to each replicated image file of the VM.
func measureGrowth(p *config.Pair, data []int64) (all []growth) {
	for i, d := range p.Disks {
		im, need := readImage(d), int64(d.Size)
		if len(data) == len(p.Disks) {
			need = min(need, max(data[i], 0))
		}
		var dir unix.Stat_t
		free, err := diskspace.Free(d.Path)
		if d.Kind != string(disk.Replicated) || im.device || err != nil || unix.Stat(d.Path, &dir) != nil && unix.Stat(filepath.Dir(d.Path), &dir) != nil {
			continue // the start of QEMU reports what is missing
		}
		all = append(all, growth{i, dir.Dev, max(need-im.used, 0), free, d, im.used})
	}
	return all
}
