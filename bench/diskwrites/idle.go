package diskwrites

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/bench/rig"
	"colod/internal/util/bounded"
)

// This file measures what an idle VM makes its hosts write. A system is this tree's colod or an
// earlier release (diskwrites.go). The writes are those of the lease, which each host renews with a
// sync.

// measureIdleWrites records the figures of the host that has more of each.
func (r *runner) measureIdleWrites(t *rig.TB, system string) {
	// The disk is small, because the hosts' file systems grow with it. A new ext4 writes its inode
	// tables in the background, and has to finish that before the first round.
	s := r.boot(t, system, "", "64M")
	t.Must(bounded.Sleep(t.Context(), time.Duration(r.choose(15, 1))*time.Second))
	var dirs []string
	for _, host := range s.lab.Hosts() {
		dirs = append(dirs, s.lab.StateDir(host)) // on the same file system as the images
		t.Must(syncFileSystem(s.lab.StateDir(host)))
	}
	readAll := func() (all []diskCounts) {
		for _, dir := range dirs {
			c, err := readDiskCounts(dir)
			t.Must(err)
			all = append(all, c)
		}
		return all
	}
	for range r.RoundsOr(3, 1) {
		before, began := readAll(), time.Now()
		// Linux writes dirty pages back after 30 s, so a shorter round could miss them.
		t.Must(bounded.Sleep(t.Context(), r.EachOr(30*time.Second, 2*time.Second)))
		var most diskCounts
		for i, after := range readAll() {
			most.bytes = max(most.bytes, after.bytes-before[i].bytes)
			most.flushes = max(most.flushes, after.flushes-before[i].flushes)
		}
		hours := time.Since(began).Hours()
		s.checkProtected(t)
		r.add(idleWritesTitle, system, writtenPerHour, float64(most.bytes)/mib/hours)
		r.add(idleWritesTitle, system, flushesPerHour, float64(most.flushes)/hours)
	}
}

// syncFileSystem writes out what the VM's start has left in the page cache.
func syncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))), f.Close())
}

// diskCounts is what a block device has been asked to write and to flush. Unlike the counts of a
// process, it includes the file system's journal.
type diskCounts struct{ bytes, flushes uint64 }

// readDiskCounts returns the counts of the device that holds a directory.
func readDiskCounts(dir string) (diskCounts, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return diskCounts{}, fmt.Errorf("find the device of %s: %w", dir, err)
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return diskCounts{}, fmt.Errorf("count the writes to %s: %w", dir, err)
	}
	return parseDiskCounts(string(text))
}

// parseDiskCounts reads the format of the kernel's Documentation/block/stat.rst.
func parseDiskCounts(text string) (diskCounts, error) {
	const sectorsField, flushesField, sectorSize = 6, 15, 512
	fields := strings.Fields(text)
	if len(fields) <= flushesField {
		return diskCounts{}, fmt.Errorf("the disk's statistics have no flushes, which need Linux 5.5: %q", text)
	}
	sectors, sectorsErr := strconv.ParseUint(fields[sectorsField], 10, 64)
	flushes, flushesErr := strconv.ParseUint(fields[flushesField], 10, 64)
	return diskCounts{sectors * sectorSize, flushes}, errors.Join(sectorsErr, flushesErr)
}
