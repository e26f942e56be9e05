package relay

import (
	"bytes"
	"os"
	"strconv"
	"time"

	"colod/internal/sys/procstat"
)

// This file shrinks the relay's store of remembered pages while the host is short of memory. The
// store holds pages of the VM as they were last sent, so that only their changes need to be sent
// again (package differ).

const (
	pressureEvery = time.Second
	// leastPages are remembered however short memory is: 1 MiB.
	leastPages = 256
	// calmLooks in a row without pressure let the store grow again.
	calmLooks = 60

	// Memory is short when less than leastFree percent of it can be had without swapping, or when
	// the host's programs waited for memory in mostStalled percent of the last ten seconds.
	leastFree   = 5
	mostStalled = 10
)

// room is how many pages may be remembered: fewer at once when the host is short of memory, and
// more again in steps.
type room struct {
	most, now int
	calm      int
	looked    time.Time
	short     func() bool
}

// look returns the present bound, and whether it has changed.
func (r *room) look(now time.Time) (pages int, changed bool) {
	if now.Sub(r.looked) < pressureEvery {
		return r.now, false
	}
	r.looked = now
	was := r.now
	switch {
	case r.short():
		r.calm = 0
		r.now = min(r.most, max(r.now/2, leastPages))
	case r.now < r.most:
		if r.calm++; r.calm >= calmLooks {
			r.calm, r.now = 0, min(2*r.now, r.most)
		}
	}
	return r.now, r.now != was
}

// MemoryIsShort reports whether this host is short of memory. A figure that the kernel lacks counts
// as no pressure, because not every kernel has PSI.
func MemoryIsShort() bool {
	info, _ := os.ReadFile("/proc/meminfo")
	stalls, _ := os.ReadFile("/proc/pressure/memory")
	return short(info, stalls, procstat.ZFSCache())
}

// short judges the kernel's files. cache is what ZFS would give back, in bytes.
func short(info, stalls []byte, cache uint64) bool {
	value := func(b []byte, name string) (float64, bool) {
		_, rest, ok := bytes.Cut(b, []byte(name))
		f := bytes.Fields(rest)
		if !ok || len(f) == 0 {
			return 0, false
		}
		v, err := strconv.ParseFloat(string(f[0]), 64)
		return v, err == nil
	}
	total, _ := value(info, "MemTotal:")
	free, known := value(info, "MemAvailable:")
	stalled, _ := value(stalls, "some avg10=") // the first line
	return known && free+float64(cache>>10) < total*leastFree/100 || stalled >= mostStalled
}
