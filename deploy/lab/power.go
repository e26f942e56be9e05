package lab

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"colod/coordinator/config"
	"colod/deploy/lab/volume"
)

// This file simulates a host's power cut. With Options.FileSystems, each host keeps its state_dir
// and its images on a volume, which is a file system in a file (package volume). Each host also has
// a boot ID of its own. So a power cut can lose what was not synced, and colod sees a new boot
// after it.

const bootIDPath = "/proc/sys/kernel/random/boot_id"

func (l *Lab) volume(host string) volume.Volume {
	return volume.Volume{File: filepath.Join(l.layers(host), "volume"), Dir: filepath.Join(l.hostDir(host), "fs")}
}

// CopyStorage copies a host's whole file system to a file, as a snapshot of LVM would. With back it
// copies the file to the host, whose power must be cut.
func (l *Lab) CopyStorage(ctx context.Context, host, file string, back bool) error {
	v := l.volume(host)
	const whileFrozen = `fsfreeze -f "$0" || exit; cp --sparse=always "$1" "$2"; copied=$?; fsfreeze -u "$0" && exit $copied`
	cmd := exec.Command("sh", "-c", whileFrozen, v.Dir, v.File, file) // the end of ctx would leave it frozen
	if back {
		if err := v.Unmount(ctx); err != nil {
			return err
		}
		cmd = exec.CommandContext(ctx, "cp", "--sparse=always", file, v.File)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("copy the file system of host %s: %w: %s", host, err, out)
	}
	if back {
		return v.Remount(ctx)
	}
	return nil
}

func (l *Lab) hasVolumes() bool { return len(l.state.FileSystems) > 0 }

// storageDir holds a host's images, and as a rule its state_dir.
func (l *Lab) storageDir(host string) string {
	if l.state.Frail {
		return l.findFrail(host, ImagesDisk).Dir
	}
	if l.hasVolumes() {
		return l.volume(host).Dir
	}
	return l.hostDir(host)
}

// StateDir is the state_dir of a host's daemon.
func (l *Lab) StateDir(host string) string {
	if l.state.Frail {
		return filepath.Join(l.findFrail(host, StateDisk).Dir, "state")
	}
	return filepath.Join(l.storageDir(host), "state")
}

func (l *Lab) bootIDFile(host string) string { return filepath.Join(l.hostDir(host), "boot_id") }

// makeVolumes gives the hosts the file systems of the options, in turn.
func (l *Lab) makeVolumes(ctx context.Context) error {
	if !l.hasVolumes() && !l.state.Frail {
		return nil
	}
	size := int64(8 << 30) // the file is sparse
	for _, d := range l.disks(HostA) {
		n, err := config.ParseSize(d.Size)
		if err != nil {
			return err
		}
		if d.unformatted { // it stays sparse, and a file system of terabytes takes long to make
			n = min(n, 16<<30)
		}
		size += 4 * int64(n) // also for snapshots, and for images that colod has renamed to PATH.former
	}
	if l.state.Frail {
		for _, disk := range l.listFrail(l.Hosts()...) {
			if err := disk.Make(ctx, size); err != nil {
				return fmt.Errorf("make the disk for %s: %w", disk.Dir, err)
			}
		}
		return nil
	}
	for i, host := range l.Hosts() {
		kind := l.state.FileSystems[i%len(l.state.FileSystems)]
		if err := errors.Join(l.volume(host).Make(ctx, kind, size), l.renewBootID(host)); err != nil {
			return fmt.Errorf("make the file system of host %s: %w", host, err)
		}
	}
	return nil
}

func (l *Lab) renewBootID(host string) error {
	b := make([]byte, 16)
	rand.Read(b)
	return os.WriteFile(l.bootIDFile(host), fmt.Appendf(nil, "%x-%x-%x-%x-%x\n", b[:4], b[4:6], b[6:8], b[8:10], b[10:]), 0o644)
}

// withBootID wraps a command so that it sees the host's boot ID. The mount ends with the command,
// because "ip netns exec" makes a mount namespace.
func (l *Lab) withBootID(host string, args []string) []string {
	if !l.hasVolumes() {
		return args
	}
	return slices.Concat([]string{"sh", "-c", `mount -n --bind "$0" ` + bootIDPath + ` && exec "$@"`, l.bootIDFile(host)}, args)
}

// cutPower kills a host, and loses what it had not synced. Its file system is mounted again at
// once, so that its files can be looked at while it is off.
func (l *Lab) cutPower(ctx context.Context, host string) (string, error) {
	v := l.volume(host)
	// Before the processes end: closing a file makes some file systems write it out.
	if err := l.endHost(ctx, host, v.Cut); err != nil {
		return "", err
	}
	if err := errors.Join(v.Remount(ctx), l.renewBootID(host)); err != nil {
		return "", err
	}
	return "cut the power of host " + host + ": what it had not synced is lost", nil
}

// removeVolumes needs no state, which a crash may have left unreadable.
func (l *Lab) removeVolumes(ctx context.Context) error {
	for _, host := range []string{HostA, HostB, HostC} {
		if err := errors.Join(l.removeCPUGroup(host), l.findFrail(host, ImagesDisk).Remove(ctx), l.findFrail(host, StateDisk).Remove(ctx)); err != nil {
			return err
		}
		v := l.volume(host)
		if _, err := os.Stat(v.Dir); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := v.Unmount(ctx); err != nil {
			return err
		}
	}
	return nil
}
