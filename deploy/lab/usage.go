package lab

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file finds leaks in a lab's daemons. It samples their file descriptors, threads, goroutines
// and memory during a torture, which is a long run of random faults (torture.go).

// Usage is what a host's daemon used over a torture.
type Usage struct {
	Samples    int      `json:"samples"`
	Processes  int      `json:"processes"` // that were the daemon, one after the other
	FDs        [2]int   `json:"fds"`       // of the longest-lived process: early, late (medians)
	Threads    [2]int   `json:"threads"`
	Goroutines [2]int   `json:"goroutines,omitzero"`
	MemoryKB   [2]int   `json:"memory_kb"` // resident
	Growth     []string `json:"growth,omitempty"`
}

// usageSample is one look at one process.
type usageSample struct {
	pid                              int
	spare                            bool // its host runs no QEMU of the VM
	fds, threads, goroutines, memory int
}

// UsageLog collects what the daemons use. Samples are best taken in one state, as when the VM is
// protected.
type UsageLog struct{ by map[string][]usageSample }

// NewUsageLog returns an empty log.
func NewUsageLog() *UsageLog { return &UsageLog{by: map[string][]usageSample{}} }

// Sample looks at the daemons of all hosts once.
func (u *UsageLog) Sample(ctx context.Context, l *Lab) {
	pair := l.Hosts()
	if len(pair) > 2 {
		if st, err := l.Status(ctx); err == nil {
			pair = []string{st.Speaker, st.Standby}
		}
	}
	for _, host := range l.Hosts() {
		pid, err := l.Daemon(host)
		if err != nil {
			continue
		}
		s := usageSample{pid: pid, spare: !slices.Contains(pair, host)}
		fds, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		s.fds = len(fds)
		tasks, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		s.threads = len(tasks)
		data, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
		for line := range strings.Lines(string(data)) {
			if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
				s.memory, _ = strconv.Atoi(strings.Fields(rest)[0])
			}
		}
		s.goroutines = l.goroutines(ctx, host)
		u.by[host] = append(u.by[host], s)
	}
}

// goroutines counts the goroutines of a host's daemon, by its metrics; 0 if it does not say.
func (l *Lab) goroutines(ctx context.Context, host string) int {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	resp, err := l.get(ctx, host, "/metrics")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(io.LimitReader(resp.Body, 4<<20))
	for lines.Scan() {
		if v, ok := strings.CutPrefix(lines.Text(), "go_goroutines "); ok {
			n, _ := strconv.Atoi(v)
			return n
		}
	}
	return 0
}

// A process leaks if it has at least leakSamples samples, and its late ones exceed its early ones
// by more than a quarter, and by more than leakCount or leakMemory.
const (
	leakSamples = 12
	leakCount   = 12       // descriptors, threads, goroutines
	leakMemory  = 96 << 10 // KiB
)

// Summary compares early samples with late ones, by host and for each of its processes.
func (u *UsageLog) Summary() map[string]Usage {
	all := map[string]Usage{}
	for host, samples := range u.by {
		by := map[int][]usageSample{}
		for _, s := range samples {
			by[s.pid] = append(by[s.pid], s)
		}
		var longest []usageSample
		for _, s := range by {
			if len(s) > len(longest) {
				longest = s
			}
		}
		sum := Usage{Samples: len(samples), Processes: len(by)}
		grown := func(name string, get func(usageSample) int, limit int) [2]int {
			level := withVM(samples, get)
			for _, s := range by {
				if early, late := thirds(s, level); len(s) >= leakSamples && late-early > limit && late > early+early/4 {
					sum.Growth = append(sum.Growth, fmt.Sprintf("%s from %d to %d within %d samples", name, early, late, len(s)))
				}
			}
			early, late := thirds(longest, get)
			return [2]int{early, late}
		}
		sum.FDs = grown("descriptors", func(s usageSample) int { return s.fds }, leakCount)
		sum.Threads = grown("threads", func(s usageSample) int { return s.threads }, leakCount)
		sum.Goroutines = grown("goroutines", func(s usageSample) int { return s.goroutines }, leakCount)
		sum.MemoryKB = grown("memory in KiB", func(s usageSample) int { return s.memory }, leakMemory)
		all[host] = sum
	}
	return all
}

// withVM returns get, with what a copy of the VM costs added to the samples of a spare: a host that
// gets a copy needs more, and that is no leak. The cost is the difference between the least that
// the host has needed with a copy and without one.
func withVM(samples []usageSample, get func(usageSample) int) func(usageSample) int {
	least := map[bool]int{} // by spare
	for _, s := range samples {
		if n := get(s); n > 0 && (least[s.spare] == 0 || n < least[s.spare]) { // 0: it could not be read
			least[s.spare] = n
		}
	}
	return func(s usageSample) int {
		if s.spare {
			return get(s) + max(0, least[false]-least[true])
		}
		return get(s)
	}
}

// thirds are the medians of the first and the last third, the very first sample
// left out where there are enough.
func thirds(samples []usageSample, get func(usageSample) int) (early, late int) {
	var v []int
	for _, s := range samples {
		v = append(v, get(s))
	}
	if len(v) == 0 {
		return 0, 0
	}
	if len(v) > 3 {
		v = v[1:]
	}
	n := max(1, len(v)/3)
	median := func(v []int) int {
		v = slices.Sorted(slices.Values(v))
		return v[len(v)/2]
	}
	return median(v[:n]), median(v[len(v)-n:])
}

// loadAverage is the machine's of the last minute.
func loadAverage() float64 {
	data, _ := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(data), " ")
	v, _ := strconv.ParseFloat(first, 64)
	return v
}
