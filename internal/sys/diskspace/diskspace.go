// Package diskspace finds file systems that the VMs' images are about to fill.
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

// FileSystem is a file system that holds images of VMs, or state_dir.
type FileSystem struct {
	Path       string // of the first file or directory found on it
	Size, Free uint64
	growth     uint64 // that its images can still take
}

// low needs both conditions. Thin images are often larger than their file system on purpose, and
// images that are fully allocated may fill most of it.
func (f *FileSystem) low() bool { return f.Free < f.Size/10 && f.Free < f.growth+reserve }

// List returns the file systems of the images and of stateDir. Block devices are left out, and so
// is what cannot be examined: other checks report that. images has the full size of each image, by
// path.
func List(stateDir string, images map[string]int64) []*FileSystem {
	var all []*FileSystem
	byDevice := map[uint64]*FileSystem{}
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
			f = &FileSystem{Path: dir, Size: fs.Blocks * uint64(fs.Frsize), Free: fs.Bavail * uint64(fs.Frsize)}
			byDevice[st.Dev], all = f, append(all, f)
		}
		f.growth += uint64(max(size-st.Blocks*512, 0))
	}
	for _, path := range slices.Sorted(maps.Keys(images)) {
		add(path, images[path])
	}
	add(stateDir, 0)
	return all
}

// Check returns an error that names each file system of [List] that is nearly full.
func Check(stateDir string, images map[string]int64) error {
	var problems []string
	for _, f := range List(stateDir, images) {
		if !f.low() {
			continue
		}
		text := fmt.Sprintf("the file system of %s is %d%% full, with %d MiB free", f.Path, 100-f.Free*100/f.Size, f.Free>>20)
		if f.growth >= 1<<20 {
			text += fmt.Sprintf(", and the VMs' images there can grow by %d MiB", f.growth>>20)
		}
		problems = append(problems, text)
	}
	if problems == nil {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}
