// Package volume makes file systems in files, which can be shut down as a power cut does it: what
// was not synced is gone when they are mounted again.
package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/bounded"
)

// Kinds are the file systems that a volume can have.
var Kinds = []string{"ext4", "xfs"}

// formats say how each kind is made. Nothing is initialised that a sparse file has as zeros anyway.
var formats = map[string]struct {
	pkg  string
	args []string
}{
	"ext4": {"e2fsprogs", []string{"-q", "-N", "8192", "-J", "size=16", "-E", "nodiscard,lazy_journal_init=1"}},
	"xfs":  {"xfsprogs", []string{"-q", "-K"}},
}

// Volume is a file system in File that is mounted at Dir. Both paths are absolute.
type Volume struct{ File, Dir string }

// Make makes the file system and mounts it.
func (v Volume) Make(ctx context.Context, kind string, size int64) error {
	format, ok := formats[kind]
	if !ok {
		return fmt.Errorf("file system %q: want %s", kind, strings.Join(Kinds, " or "))
	}
	if err := os.MkdirAll(filepath.Dir(v.File), 0o700); err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(v.File, nil, 0o600), os.Truncate(v.File, size)); err != nil {
		return err
	}
	mkfs, err := exec.LookPath("mkfs." + kind)
	if err != nil {
		mkfs = "/sbin/mkfs." + kind // not in everybody's path
	}
	if err := run(ctx, mkfs, append(format.args, v.File)...); err != nil {
		return fmt.Errorf("%w (package %s)", err, format.pkg)
	}
	return v.mount(ctx)
}

// mount leaves the loop device to mount(8), which has the kernel free it with the last unmount.
func (v Volume) mount(ctx context.Context) error {
	if err := os.MkdirAll(v.Dir, 0o755); err != nil {
		return err
	}
	return run(ctx, "mount", "-n", "-o", "loop", v.File, v.Dir)
}

// The ioctl that ext4 and XFS share, and its flag for writing neither data nor the journal
// (ioctl_xfs_goingdown(2)).
const (
	shutdown   = 0x8004587d
	noLogFlush = 2
)

// Cut shuts the file system down. Every access fails until [Volume.Remount].
func (v Volume) Cut() error {
	// Without this check, the ioctl would shut down the file system that holds Dir.
	var dir, parent unix.Stat_t
	f, err := os.Open(v.Dir)
	if err != nil {
		return fmt.Errorf("shut down a file system: %w", err)
	}
	defer f.Close()
	if err := errors.Join(unix.Fstat(int(f.Fd()), &dir), unix.Stat(filepath.Dir(v.Dir), &parent)); err != nil {
		return fmt.Errorf("shut down %s: %w", v.Dir, err)
	}
	backing, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(dir.Dev), unix.Minor(dir.Dev)))
	if dir.Dev == parent.Dev || strings.TrimSpace(string(backing)) != resolve(v.File) {
		return fmt.Errorf("shut down %s: %s is not mounted there", v.Dir, v.File)
	}
	if err := unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush); err != nil {
		return fmt.Errorf("shut down %s: %w", v.Dir, err)
	}
	return nil
}

// Remount mounts the file system as the next boot does.
func (v Volume) Remount(ctx context.Context) error {
	if err := v.Unmount(ctx); err != nil {
		return err
	}
	return v.mount(ctx)
}

// Unmount removes Dir, and returns when the loop device is free. It may be called again.
func (v Volume) Unmount(ctx context.Context) error {
	for unix.Unmount(v.Dir, unix.MNT_DETACH) == nil {
	}
	// Removing the directory also ends the copies of the mount in other mount namespaces.
	if err := os.Remove(v.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTEMPTY) {
		return fmt.Errorf("unmount: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var left []string
	if err := bounded.Poll(ctx, 10*time.Millisecond, func() (bool, error) {
		left = Devices(v.File)
		return len(left) == 0, nil
	}); err != nil {
		return fmt.Errorf("unmount %s: a process still uses %s: %w", v.Dir, left[0], err)
	}
	return nil
}

// Devices lists the loop devices of the file at path, or of the files below it, deleted ones too.
func Devices(path string) (devices []string) {
	path = resolve(path)
	names, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, name := range names {
		data, _ := os.ReadFile(name)
		file := strings.TrimSuffix(strings.TrimSpace(string(data)), " (deleted)")
		if file == path || strings.HasPrefix(file, path+"/") {
			devices = append(devices, "/dev/"+filepath.Base(filepath.Dir(filepath.Dir(name))))
		}
	}
	return devices
}

// resolve spells a path as the kernel reports it.
func resolve(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

func run(ctx context.Context, tool string, args ...string) error {
	if out, err := exec.CommandContext(ctx, tool, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", tool, err, strings.TrimSpace(string(out)))
	}
	return nil
}
