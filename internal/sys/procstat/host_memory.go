package procstat

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// HostMemory is the host's memory, and how much of it can be had without swapping, in bytes.
func HostMemory() (total, free uint64, err error) { return hostMemory(os.DirFS("/proc")) }

// ZFSCache is how many bytes the cache of ZFS gives back when programs need them; 0 without ZFS.
func ZFSCache() uint64 { return zfsCache(os.DirFS("/proc")) }

func hostMemory(proc fs.FS) (total, free uint64, err error) {
	info, err := fs.ReadFile(proc, "meminfo")
	if err != nil {
		return 0, 0, fmt.Errorf("read free memory in /proc: %w", err)
	}
	total, hasTotal := counter(info, "MemTotal:", 1)
	free, hasFree := counter(info, "MemAvailable:", 1)
	if !hasTotal || !hasFree {
		return 0, 0, errors.New("read free memory: no MemTotal or MemAvailable in /proc/meminfo")
	}
	return total << 10, min(free<<10+zfsCache(proc), total<<10), nil
}

// zfsCache reads the statistics of the ARC. It is not in the kernel's page cache, so MemAvailable
// counts it as used, although ZFS shrinks it down to c_min (OpenZFS issue 10255).
func zfsCache(proc fs.FS) uint64 {
	stats, _ := fs.ReadFile(proc, "spl/kstat/zfs/arcstats") // absent without ZFS
	size, _ := counter(stats, "size", 2)
	least, known := counter(stats, "c_min", 2)
	if !known || size < least {
		return 0
	}
	return size - least
}

// counter is the number in a column of the line that begins with name.
func counter(table []byte, name string, column int) (uint64, bool) {
	for line := range strings.Lines(string(table)) {
		if !strings.HasPrefix(line, name) {
			continue
		}
		if f := strings.Fields(line); len(f) > column && f[0] == name {
			n, err := strconv.ParseUint(f[column], 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}
