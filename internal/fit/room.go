package fit

import (
	"fmt"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/sys/diskspace"
	"colod/qmp/disk"
)

// Room is the space that a host has promised to copies under way. The zero value has promised none.
type Room struct {
	mu       sync.Mutex
	promised map[any]map[uint64]int64 // by owner and file system
}

// growth is what a copy adds to the image of one disk.
type growth struct {
	disk        int
	fileSystem  uint64
	bytes, free int64
}

// Reserve refuses a secondary whose copy would fill a file system, because that would pause the other
// VMs there. Otherwise the space is the owner's until Release, in place of what it had. data is the
// primary's MeasureData. An earlier release sends none, and its disks count as full.
func (r *Room) Reserve(owner any, p *config.Pair, data []int64) error {
	all := measureGrowth(p, data) // storage that hangs must not keep the lock
	r.mu.Lock()
	defer r.mu.Unlock()
	needs := map[uint64]int64{}
	for _, g := range all {
		var taken int64
		for other, promised := range r.promised {
			if other != owner {
				taken += promised[g.fileSystem]
			}
		}
		if needs[g.fileSystem] += g.bytes; needs[g.fileSystem] <= max(g.free-taken, 0) {
			continue
		}
		cure := "make room, or use a bigger one"
		if needs[g.fileSystem] <= g.free {
			cure = fmt.Sprintf("other copies have reserved %s, so wait for them, or make room", formatBytes(taken))
		}
		return fmt.Errorf("disk %d: the copy needs %s more in the file system of %s, which has %s free: %s",
			g.disk, formatBytes(needs[g.fileSystem]), p.Disks[g.disk].Path, formatBytes(g.free), cure)
	}
	if r.promised == nil {
		r.promised = map[any]map[uint64]int64{}
	}
	r.promised[owner] = needs
	return nil
}

// Release ends a reservation, if there is one.
func (r *Room) Release(owner any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.promised, owner)
}

func measureGrowth(p *config.Pair, data []int64) (all []growth) {
	for i, d := range p.Disks {
		im, need := readImage(d), int64(d.Size)
		if len(data) == len(p.Disks) {
			need = min(need, max(data[i], 0))
		}
		var dir unix.Stat_t
		free, err := diskspace.Free(d.Path)
		if d.Kind != string(disk.Replicated) || im.device || err != nil || unix.Stat(d.Path, &dir) != nil && unix.Stat(filepath.Dir(d.Path), &dir) != nil {
			continue // the launch names what is missing
		}
		all = append(all, growth{i, dir.Dev, max(need-im.used, 0), free})
	}
	return all
}
