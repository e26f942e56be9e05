package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"colod/deploy/lab/volume"
	"colod/internal/util/bounded"
)

// These faults degrade a host's disk, or starve its QEMU of processor time, while the host keeps
// running. Those of disks need Options.Frail, which gives each host disks that can fail
// (volume/frail.go).
const (
	SlowDisk   = "slow-disk"
	HangDisk   = "hang-disk"
	FillDisk   = "fill-disk"
	FailDisk   = "fail-disk"
	StarveQEMU = "starve-vm"
)

// The disks of a host with Options.Frail.
const (
	ImagesDisk = "images"
	StateDisk  = "state"
)

// defaultDelay is what a dying disk takes for a write.
const defaultDelay = 200 * time.Millisecond

func (l *Lab) findFrail(host, disk string) volume.Frail {
	return volume.Frail{File: filepath.Join(l.layers(host), disk), Dir: filepath.Join(l.hostDir(host), disk+"-fs")}
}

func (l *Lab) listFrail(hosts ...string) (all []volume.Frail) {
	for _, host := range hosts {
		all = append(all, l.findFrail(host, ImagesDisk), l.findFrail(host, StateDisk))
	}
	return all
}

func (l *Lab) sickenDisk(ctx context.Context, f Fault) (string, error) {
	which := cmp.Or(f.Disk, ImagesDisk)
	disk, name := l.findFrail(f.Host, which), fmt.Sprintf("the disk for the %s of host %s", which, f.Host)
	switch {
	case !l.state.Frail:
		return "", errors.New("the hosts of this lab have no disks of their own: make it with lab up --frail")
	case which != ImagesDisk && which != StateDisk:
		return "", fmt.Errorf("disk %q: want %s or %s", which, ImagesDisk, StateDisk)
	case f.Kind == SlowDisk:
		delay := cmp.Or(f.Delay, defaultDelay)
		return fmt.Sprintf("%s takes %v for each write", name, delay), disk.Slow(ctx, delay)
	case f.Kind == HangDisk:
		return name + " does not answer", disk.Hang()
	case f.Kind == FillDisk:
		return name + " is full", disk.Fill()
	}
	return name + " fails each write", disk.Fail(ctx)
}

// cpuGroup is the cgroup that starves a host's QEMU.
type cpuGroup struct{ dir, quotaFile, unlimited string }

func (l *Lab) findCPUGroup(host string) cpuGroup {
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.cfs_quota_us"); err == nil { // cgroup v1
		return cpuGroup{"/sys/fs/cgroup/cpu/" + l.ns(host), "cpu.cfs_quota_us", "-1"}
	}
	return cpuGroup{"/sys/fs/cgroup/" + l.ns(host), "cpu.max", "max"}
}

func (g cpuGroup) writeFile(name, value string) error {
	return os.WriteFile(filepath.Join(g.dir, name), []byte(value), 0o644)
}

func (l *Lab) starveQEMU(host string) (string, error) {
	pid, err := l.FindQEMU(host)
	if err != nil {
		return "", err
	}
	g := l.findCPUGroup(host)
	const quota = "3000" // microseconds of each 100,000
	if err := cmp.Or(os.MkdirAll(g.dir, 0o755), g.writeFile(g.quotaFile, quota), g.writeFile("cgroup.procs", strconv.Itoa(pid))); err != nil {
		return "", fmt.Errorf("%w (it needs the cgroup controller cpu)", err)
	}
	return fmt.Sprintf("QEMU (process %d) of host %s gets 3 %% of a processor", pid, host), nil
}

func (l *Lab) healParts(ctx context.Context, host string) error {
	g := l.findCPUGroup(host)
	err := g.writeFile(g.quotaFile, g.unlimited)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if l.state.Frail {
		for _, disk := range l.listFrail(host) {
			err = errors.Join(err, disk.Heal(ctx))
		}
	}
	return err
}

// removeCPUGroup waits for the last threads of a killed QEMU.
func (l *Lab) removeCPUGroup(host string) error {
	g := l.findCPUGroup(host)
	if _, err := os.Stat(g.dir); err != nil {
		return nil
	}
	_ = g.writeFile(g.quotaFile, g.unlimited) // they only end sooner
	var err error
	_ = bounded.PollFor(context.Background(), 10*time.Second, 10*time.Millisecond, func() (bool, error) {
		err = os.Remove(g.dir)
		return err == nil, nil
	})
	return err
}
