// Package diskspace finds file systems that the guests' images are about to fill.
package diskspace

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// reserve is for what grows beside the images: overlays, metadata and copies on write.
const reserve = 1 << 30

type fileSystem struct {
	path       string // of the first file or directory found on it
	size, free uint64
	growth     uint64 // that its images can still take
}

// low needs both conditions. Thin images are often larger than their file system on purpose, and
// images that are fully allocated may fill most of it.
func (f *fileSystem) low() bool { return f.free < f.size/10 && f.free < f.growth+reserve }

// Check returns an error that names each file system of the images and of stateDir that is nearly
// full. Block devices are left out, and so is what cannot be examined: other checks report that.
// images has the full size of each image, by path.
func Check(stateDir string, images map[string]int64) error {
	var all []*fileSystem
	byDevice := map[uint64]*fileSystem{}
	add := func(path string, size int64) {
		var st unix.Stat_t
		var fs unix.Statfs_t
		dir := path
		if size > 0 {
			dir = filepath.Dir(path)
		}
		if unix.Stat(path, &st) != nil { // the image will be made at the first copy
			if path = dir; unix.Stat(dir, &st) != nil {
				return
			}
		}
		if st.Mode&unix.S_IFMT == unix.S_IFBLK || unix.Statfs(path, &fs) != nil {
			return
		}
		f := byDevice[st.Dev]
		if f == nil {
			f = &fileSystem{path: dir, size: fs.Blocks * uint64(fs.Frsize), free: fs.Bavail * uint64(fs.Frsize)}
			byDevice[st.Dev], all = f, append(all, f)
		}
		f.growth += uint64(max(size-st.Blocks*512, 0))
	}
	for _, path := range slices.Sorted(maps.Keys(images)) {
		add(path, images[path])
	}
	add(stateDir, 0)
	var problems []string
	for _, f := range all {
		if !f.low() {
			continue
		}
		text := fmt.Sprintf("the file system of %s is %d%% full, with %d MiB free", f.path, 100-f.free*100/f.size, f.free>>20)
		if f.growth >= 1<<20 {
			text += fmt.Sprintf(", and the guests' images there can grow by %d MiB", f.growth>>20)
		}
		problems = append(problems, text)
	}
	if problems == nil {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}
