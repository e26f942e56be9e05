package lab

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"colod/coordinator/config"
)

// This file makes the disk images of a lab's VM, and lists them for the hosts' configuration files.

// Disk is a further disk of the VM, which nothing in it uses by itself: /dev/vdb and so on.
type Disk struct {
	Size string `json:"size"` // such as "64M"
	Kind string `json:"kind"` // "replicated" or "shared"
	// Image is the path of a shared disk, which must exist. Each host has the image of a replicated
	// disk in its own directory, where it is made.
	Image string `json:"image,omitempty"`
	// Unformatted leaves a replicated disk without a file system, so that it may have any size.
	// Only such a disk can have the next two fields. A VM without colod (Options.Native) gets it
	// too, and so does host b of a lab without daemons (Options.Bare).
	Unformatted bool   `json:"unformatted,omitempty"`
	Format      string `json:"format,omitempty"` // "raw" or "qcow2"; "raw"
	From        string `json:"from,omitempty"`   // a raw image of the same size with its content; "": zeros
}

// DiskImage is the path of the VM's first disk on a host.
func (l *Lab) DiskImage(host string) string {
	if path := l.state.Images[host]; path != "" {
		return path
	}
	switch {
	case l.state.Own == nil:
		return filepath.Join(l.storageDir(host), "disk.raw")
	case l.hasVolumes(), l.state.Frail:
		return filepath.Join(l.storageDir(host), "disk.qcow2")
	}
	return filepath.Join(l.layers(host), "disk.qcow2")
}

// MoreImage is the path of a further disk, the first of which is 0, on a host.
func (l *Lab) MoreImage(host string, i int) string {
	return filepath.Join(l.storageDir(host), fmt.Sprintf("more%d.%s", i, l.state.MoreDisks[i].format()))
}

func (d Disk) format() string { return cmp.Or(d.Format, "raw") }

// UnformattedDisks are the further disks without a file system, with their images on a host.
func (l *Lab) UnformattedDisks(host string) (all []Disk) {
	for i, d := range l.state.MoreDisks {
		if d.Unformatted {
			d.Image, d.Format = l.MoreImage(host, i), d.format()
			all = append(all, d)
		}
	}
	return all
}

// diskConfig is one disk in a host's configuration file.
type diskConfig struct {
	Path, Format, Size, Kind string
	unformatted              bool
}

// disks are the VM's disks as a host's configuration has them.
func (l *Lab) disks(host string) (all []diskConfig) {
	if o := l.state.Own; o != nil {
		all = append(all, diskConfig{l.DiskImage(host), "qcow2", fmt.Sprintf("%dK", o.Size>>10), "replicated", false})
	}
	if l.state.Disk != "" {
		all = append(all, diskConfig{l.DiskImage(host), "raw", l.state.Disk, "replicated", false})
	}
	for i, d := range l.state.MoreDisks {
		path := d.Image
		if path == "" {
			path = l.MoreImage(host, i)
		}
		all = append(all, diskConfig{path, d.format(), d.Size, d.Kind, d.Unformatted})
	}
	return all
}

// ResizeDisks writes other sizes of the first disks into a host's configuration file; its daemon
// reads them when it starts.
func (l *Lab) ResizeDisks(host string, sizes ...string) error {
	for i, size := range sizes {
		if i == 0 {
			l.state.Disk = size
		} else {
			l.state.MoreDisks[i-1].Size = size
		}
	}
	if err := l.writeConfig(host); err != nil {
		return fmt.Errorf("resize disks of host %s: %w", host, err)
	}
	return l.save()
}

// ResizeVM writes another size of the VM's memory into the configuration file of one host;
// its daemon reads it when it starts.
func (l *Lab) ResizeVM(host, memory string) error {
	all := l.state.Memory
	defer func() { l.state.Memory = all }()
	l.state.Memory = memory
	if err := l.writeConfig(host); err != nil {
		return fmt.Errorf("resize the VM in the file of host %s: %w", host, err)
	}
	return nil
}

// makeDisks makes the images of host a, with empty file systems. colod makes those of the other
// hosts.
func (l *Lab) makeDisks(ctx context.Context) error {
	for _, d := range append(l.disks(HostA), listMoreDisks(l, HostA)...) {
		if d.Kind != "replicated" || d.Format != "raw" || d.unformatted {
			continue
		}
		if err := makeDisk(ctx, d.Path, d.Size); err != nil {
			return fmt.Errorf("make the VM's disk: %w", err)
		}
	}
	unformatted := l.UnformattedDisks(HostA)
	if l.state.Bare {
		unformatted = append(unformatted, l.UnformattedDisks(HostB)...)
	}
	for _, d := range unformatted {
		if err := d.makeUnformatted(ctx); err != nil {
			return fmt.Errorf("make the VM's disk: %w", err)
		}
	}
	return nil
}

func (d Disk) makeUnformatted(ctx context.Context) error {
	if err := os.MkdirAll(filepath.Dir(d.Image), 0o755); err != nil {
		return err
	}
	if d.From != "" {
		return run(ctx, "qemu-img", "convert", "-t", "writeback", "-f", "raw", "-O", d.Format, d.From, d.Image) // with a sync at the end
	}
	return run(ctx, "qemu-img", "create", "-q", "-f", d.Format, d.Image, d.Size)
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
