package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/bench/rig"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/pattern"
)

// This file measures how much the hosts read, and how long they take, to protect a large disk again
// after a switchover or a takeover. A row is one measurement, and a session is one boot of a VM
// (scale.go). A subject is the booted VM (subject.go).

// diskChange is how much the VM writes to its disk before each change of roles.
const diskChange = 16 * mib

// The titles of the rows.
const (
	afterSwitchover = "switchover"
	afterTakeover   = "takeover"
)

// fillDisk gives a lab a disk that is full of data. The lab then makes a file system in it, which
// leaves nearly all of these bytes as they are. So the next lab can use the same image.
func fillDisk(size int64) func(*rig.TB, *session, string) {
	return func(t *rig.TB, s *session, dir string) {
		t.Must(checkReadsCount(dir))
		image := filepath.Join(dir, "a.raw")
		if st, err := os.Stat(image); err != nil || st.Size() != size {
			t.Must(writeImage(t.Context(), image, size))
		}
		// What else the lab and the daemons put beside an image ends with the lab.
		own, err := os.MkdirTemp(dir, "lab")
		t.Must(err)
		t.Cleanup(func() { os.RemoveAll(own) })
		s.lab.Disk = sizeText(size)
		s.lab.Images = map[string]string{lab.HostA: filepath.Join(own, "a.raw"), lab.HostB: filepath.Join(own, "b.raw")}
		t.Must(os.Rename(image, s.lab.Images[lab.HostA]))
		t.Cleanup(func() { _ = os.Rename(s.lab.Images[lab.HostA], image) }) // or else it is made again
	}
}

func writeImage(ctx context.Context, path string, size int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	data, buf := pattern.NewReader(0, size, 0), make([]byte, 4*mib)
	for done := int64(0); done < size && err == nil; {
		n, _ := data.Read(buf) // it has bytes left
		_, err = f.Write(buf[:n])
		// The disk works while the next bytes are made.
		err = errors.Join(err, unix.SyncFileRange(int(f.Fd()), done, int64(n), unix.SYNC_FILE_RANGE_WRITE), ctx.Err())
		done += int64(n)
	}
	return errors.Join(err, f.Close())
}

// checkReadsCount makes sure that the kernel counts reads of files in a directory. Otherwise any
// system would seem to read nothing.
func checkReadsCount(dir string) error {
	path := filepath.Join(dir, "sample")
	if err := errors.Join(writeImage(context.Background(), path, mib), dropCache(path)); err != nil {
		return err
	}
	before := readUsage(os.Getpid())
	if _, err := os.ReadFile(path); err != nil {
		return err
	}
	if readUsage(os.Getpid()).amount-before.amount < mib {
		return fmt.Errorf("the kernel does not count reads in %s: it has to be on a local disk", dir)
	}
	return nil
}

func dropCache(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

func diskRows() []row {
	const limit = 150 * time.Second
	return []row{
		{"disk-switchover", disksTable, afterSwitchover, limit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureResync(t, add, func(st *lab.Status) error {
				_, err := api.NewClient(s.lab.Socket(st.Speaker)).Do(t.Context(), st.Pair, pair.OpSwitchover, api.OpRequest{})
				return err
			})
		}},
		{"disk-takeover", disksTable, afterTakeover, limit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureResync(t, add, func(st *lab.Status) error {
				_, err := s.lab.Fault(t.Context(), lab.KillQEMU, st.Speaker)
				return err
			})
		}},
	}
}

// measureResync changes the roles, and counts what the hosts read until the VM is protected
// again.
func (s *subject) measureResync(t *rig.TB, add addFunc, change func(*lab.Status) error) {
	f := s.newFile(guest.OnDisk)
	s.awaitProtected(t, 0)
	t.Must(s.lab.Files().Write(t.Context(), f, diskChange, 0))
	s.openWindow(t)
	for _, host := range lab.Hosts {
		t.Must(dropCache(s.lab.DiskImage(host)))
	}
	before, p := s.awaitProtected(t, 0), rig.StartProbe(t, s.lab)
	usage := map[string]map[int]usage{}
	for _, host := range lab.Hosts {
		usage[host] = hostUsage(s.lab, host)
	}
	began := time.Now()
	t.Must(change(before))
	s.awaitProtected(t, before.Generation)
	took := time.Since(began)
	var read []int64
	for _, host := range lab.Hosts {
		read = append(read, readSince(usage[host], hostUsage(s.lab, host)))
	}
	add(readMiB, float64(slices.Max(read))/mib)
	add(unprotectedS, took.Seconds())
	add(longestWaitMS, rig.LongestWait(p.Stop(t)))
	add(checkpointCount, float64(len(s.pausesSince(t, began))))
	t.Must(s.lab.Files().Remove(t.Context(), f))
}

// usage is what a process has used, with its children that have ended: bytes from storage, or ticks
// of processor time.
type usage struct {
	parent int
	amount int64
}

// readUsage is zero for a process that has ended.
func readUsage(pid int) usage {
	field := func(file, key string) int64 {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		_, rest, _ := strings.Cut(string(text), "\n"+key+":")
		line, _, _ := strings.Cut(rest, "\n")
		n, _ := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
		return n
	}
	return usage{int(field("status", "PPid")), field("io", "read_bytes")}
}

func hostUsage(l *lab.Lab, host string) map[int]usage {
	all := map[int]usage{}
	for _, pid := range l.PIDs(host) {
		all[pid] = readUsage(pid)
	}
	return all
}

// readSince is what some processes have used between two looks at them. The kernel adds all that a
// child has ever used to the parent that collects it, so its earlier use is taken off.
func readSince(before, after map[int]usage) (amount int64) {
	for _, u := range after {
		amount += u.amount
	}
	lives := func(pid int) bool {
		_, ok := after[pid]
		return ok
	}
	for pid, u := range before {
		if isAtOrBelow(before, pid, lives) {
			amount -= u.amount
		}
	}
	return amount
}

// isAtOrBelow reports whether a process or one of its ancestors matches. The steps are bounded,
// because a number that was used again can make a loop.
func isAtOrBelow(all map[int]usage, pid int, matches func(pid int) bool) bool {
	for range len(all) + 1 {
		if matches(pid) {
			return true
		}
		if pid = all[pid].parent; pid == 0 {
			break
		}
	}
	return false
}
