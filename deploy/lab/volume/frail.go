package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/procstat"
	"colod/qmp"
)

// Frail is a Volume, a file system in a file, whose disk can become slow, hang or fail below the
// page cache, as real disks do. Its File is served by a qemu-storage-daemon, through FUSE.
//
// Its ext4 has no journal. With one, the first error would leave it read-only until it is mounted
// again.
type Frail struct{ Volume }

// Make starts the disk, and mounts a new file system on it.
func (f Frail) Make(ctx context.Context, size int64) error {
	medium := f.File + ".medium"
	if err := errors.Join(os.MkdirAll(filepath.Dir(f.File), 0o700), os.WriteFile(f.File, nil, 0o600)); err != nil {
		return err
	}
	if err := run(ctx, "mkfs.ext4", "-q", "-b", "4096", "-N", "2048", "-m", "0", "-O", "^has_journal", "-e", "continue",
		"-E", "nodiscard,lazy_itable_init=0", medium, fmt.Sprint(size>>10, "k")); err != nil {
		return err
	}
	if err := run(ctx, "qemu-storage-daemon", "--daemonize", "--pidfile", f.File+".pid",
		"--object", "throttle-group,id=pace",
		"--blockdev", "driver=file,node-name=well,locking=off,discard=unmap,cache.no-flush=on,filename="+medium,
		"--blockdev", "driver=throttle,node-name=slow,throttle-group=pace,file=well",
		"--blockdev", `{"driver":"blkdebug","node-name":"failing","image":"well","inject-error":[{"event":"none","errno":5,"iotype":"write"}]}`,
		"--blockdev", "driver=raw,node-name=disk,file=well,discard=unmap",
		"--export", "type=fuse,id=disk,node-name=disk,writable=on,mountpoint="+f.File,
		"--chardev", "socket,id=control,server=on,wait=off,path="+f.File+".qmp", "--monitor", "chardev=control"); err != nil {
		return fmt.Errorf("%w (package qemu-system-common, and /dev/fuse)", err)
	}
	return f.mount(ctx)
}

func (f Frail) tellDisk(ctx context.Context, command string, args map[string]any) error {
	m, err := qmp.Dial(ctx, f.File+".qmp", nil)
	if err != nil {
		return err
	}
	defer m.Close()
	return m.Run(ctx, command, args, nil)
}

// routeRequests sends the disk's requests through one of its block nodes, and ends a hang.
func (f Frail) routeRequests(ctx context.Context, node string) error {
	f.signalDaemon(unix.SIGCONT)
	disk := map[string]any{"driver": "raw", "node-name": "disk", "file": node, "discard": "unmap"}
	return f.tellDisk(ctx, "blockdev-reopen", map[string]any{"options": []any{disk}})
}

// Slow lets the disk take one write in each such time.
func (f Frail) Slow(ctx context.Context, each time.Duration) error {
	if each < time.Millisecond || each > time.Second {
		return fmt.Errorf("%v for each write: want 1ms to 1s", each)
	}
	limits := map[string]any{"iops-write": int(time.Second / each)}
	return errors.Join(f.routeRequests(ctx, "slow"), f.tellDisk(ctx, "qom-set", map[string]any{"path": "/objects/pace", "property": "limits", "value": limits}))
}

// Fail lets each write end with EIO.
func (f Frail) Fail(ctx context.Context) error { return f.routeRequests(ctx, "failing") }

// Hang lets no request end.
func (f Frail) Hang() error {
	pid, err := f.findDaemon()
	if err != nil {
		return err
	}
	return procstat.Freeze(pid)
}

// Kill fails all requests for good. A process that waits for the disk cannot be killed before.
func (f Frail) Kill() { f.signalDaemon(unix.SIGKILL) }

func (f Frail) locateFiller() string { return filepath.Join(f.Dir, "filler") }

// Fill takes all free space.
func (f Frail) Fill() error {
	file, err := os.OpenFile(f.locateFiller(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	for off, piece := int64(0), int64(1<<30); piece >= 4096; {
		switch err := unix.Fallocate(int(file.Fd()), 0, off, piece); {
		case err == nil:
			off += piece
		case errors.Is(err, unix.ENOSPC):
			piece /= 8
		case !errors.Is(err, unix.EINTR):
			return fmt.Errorf("fill %s: %w", f.Dir, err)
		}
	}
	return nil
}

// Heal undoes Slow, Fail, Hang and Fill.
func (f Frail) Heal(ctx context.Context) error {
	return errors.Join(f.routeRequests(ctx, "well"), os.RemoveAll(f.locateFiller()))
}

// Remove ends the disk. It may be called for one that was never made.
func (f Frail) Remove(ctx context.Context) error {
	if _, err := os.Stat(f.File + ".medium"); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	f.Kill()
	err := f.Unmount(ctx)
	_ = unix.Unmount(f.File, unix.MNT_DETACH) // it may never have been mounted
	return err
}

func (f Frail) findDaemon() (int, error) {
	text, _ := os.ReadFile(f.File + ".pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	if args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); !strings.Contains(string(args), f.File+".pid") {
		return 0, fmt.Errorf("the disk under %s has ended", f.Dir)
	}
	return pid, nil
}

func (f Frail) signalDaemon(signal unix.Signal) {
	if pid, err := f.findDaemon(); err == nil {
		_ = unix.Kill(pid, signal) // it may have ended since
	}
}
