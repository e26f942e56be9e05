package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"colod/coordinator/config"
)

// Disk is a further disk of the guest, which nothing in it uses by itself: /dev/vdb and so on.
type Disk struct {
	Size string `json:"size"` // such as "64M"
	Kind string `json:"kind"` // "replicated" or "shared"
	// Image is the path of a shared disk, which must exist. Each node has that of a replicated one in its own
	// directory, where it is made.
	Image string `json:"image,omitempty"`
}

// DiskImage is the path of the guest's first disk on a node.
func (l *Lab) DiskImage(node string) string {
	if path := l.state.Images[node]; path != "" {
		return path
	}
	switch {
	case l.state.Own == nil:
		return filepath.Join(l.storageDir(node), "disk.raw")
	case l.hasVolumes():
		return filepath.Join(l.storageDir(node), "disk.qcow2")
	}
	return filepath.Join(l.layers(node), "disk.qcow2")
}

// MoreImage is the path of a further disk, the first of which is 0, on a node.
func (l *Lab) MoreImage(node string, i int) string {
	return filepath.Join(l.storageDir(node), fmt.Sprintf("more%d.raw", i))
}

// diskConfig is one disk in a node's configuration file.
type diskConfig struct{ Path, Format, Size, Kind string }

// disks are those of the guest as a node's configuration has them.
func (l *Lab) disks(node string) (all []diskConfig) {
	if o := l.state.Own; o != nil {
		all = append(all, diskConfig{l.DiskImage(node), "qcow2", fmt.Sprintf("%dK", o.Size>>10), "replicated"})
	}
	if l.state.Disk != "" {
		all = append(all, diskConfig{l.DiskImage(node), "raw", l.state.Disk, "replicated"})
	}
	for i, d := range l.state.MoreDisks {
		path := d.Image
		if path == "" {
			path = l.MoreImage(node, i)
		}
		all = append(all, diskConfig{path, "raw", d.Size, d.Kind})
	}
	return all
}

// ResizeDisks writes other sizes of the first disks into a node's configuration file; its daemon reads them when it starts.
func (l *Lab) ResizeDisks(node string, sizes ...string) error {
	for i, size := range sizes {
		if i == 0 {
			l.state.Disk = size
		} else {
			l.state.MoreDisks[i-1].Size = size
		}
	}
	if err := l.writeConfig(node); err != nil {
		return fmt.Errorf("resize disks of node %s: %w", node, err)
	}
	return l.save()
}

// ResizeGuest writes another size of the guest's memory into the configuration file of one node; its daemon reads it when it starts.
func (l *Lab) ResizeGuest(node, memory string) error {
	all := l.state.Memory
	defer func() { l.state.Memory = all }()
	l.state.Memory = memory
	if err := l.writeConfig(node); err != nil {
		return fmt.Errorf("resize the guest in the file of node %s: %w", node, err)
	}
	return nil
}

// makeDisks makes the images of node a, with empty file systems. colod makes those of the other nodes.
func (l *Lab) makeDisks(ctx context.Context) error {
	for _, d := range l.disks(NodeA) {
		if d.Kind != "replicated" || d.Format != "raw" {
			continue
		}
		if err := makeDisk(ctx, d.Path, d.Size); err != nil {
			return fmt.Errorf("make the guest's disk: %w", err)
		}
	}
	return nil
}

func makeDisk(ctx context.Context, path, length string) error {
	size, err := config.ParseSize(length)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err == nil && st.Size() != int64(size) {
		err = f.Truncate(int64(size))
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	mkfs, err := exec.LookPath("mkfs.ext4")
	if err != nil {
		mkfs = "/sbin/mkfs.ext4" // not in the path of everybody
	}
	if out, err := exec.CommandContext(ctx, mkfs, "-q", "-F", "-E", "nodiscard", path).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s (package e2fsprogs)", mkfs, err, out)
	}
	return nil
}
