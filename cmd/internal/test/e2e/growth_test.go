package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// TestNothingGrows watches both QEMUs and both daemons through many checkpoints of one protection,
// under a client whose responses differ and one that writes to the disk. Caches fill at first, so
// it compares the last quarter of the run with the second.
func TestNothingGrows(t *testing.T) {
	beside(t)
	const vmMiB, looks = 256, 100
	l := up(t, "growth", lab.Options{Memory: fmt.Sprint(vmMiB, "M"), Disk: "64M", Timeout: 5 * time.Second})
	first := awaitRoles(t, l, "", "")
	s := begin(t, l, working, client.Load{Kind: client.Random, Size: 700, Rate: 100}, client.Load{Kind: client.Redis, Size: 1, Rate: 2})
	checkpoints := rounds(600, 100_000)
	series := map[string][]int{}
	for look := 1; look <= looks; look++ {
		st := awaitCheckpoints(t, l, first, uint64(look*checkpoints/looks))
		for role, host := range map[string]string{"primary": st.Speaker, "secondary": st.Standby} {
			daemon, err := l.Daemon(host)
			must.OK(t, err)
			qemu, err := l.FindQEMU(host)
			must.OK(t, err)
			note := func(what string, n int) { series[role+"'s "+what] = append(series[role+"'s "+what], n) }
			for name, pid := range map[string]int{"daemon": daemon, "QEMU": qemu} {
				note(name+", KiB", measureHeap(t, pid, map[string]int{"QEMU": vmMiB << 10}[name]))
				note(name+", descriptors", countEntries(t, fmt.Sprintf("/proc/%d/fd", pid)))
				note(name+", threads", countEntries(t, fmt.Sprintf("/proc/%d/task", pid)))
			}
			note("run directory, files", countFiles(filepath.Dir(l.Socket(host))))
		}
	}
	finished(t, s)

	// What may still grow between the two quarters, which are half of the checkpoints apart. In
	// full, that is 0.16 KiB per checkpoint for QEMU.
	allowed := map[string]int{"QEMU, KiB": 8 << 10, "daemon, KiB": 32 << 10, "descriptors": 2, "threads": 4, "files": 2}
	if !long {
		allowed["QEMU, KiB"] = 32 << 10 // its allocator and its tables of translated code are still filling
	}
	results := map[string]any{"checkpoints": checkpoints}
	for name, values := range series {
		early, late := slices.Min(values[looks/4:looks/2]), slices.Min(values[3*looks/4:])
		t.Logf("%s: %d, then %d", name, early, late)
		results[name] = []int{early, late}
		for suffix, limit := range allowed {
			if strings.HasSuffix(name, suffix) && late-early > limit {
				t.Errorf("%s grows: %v", name, values)
			}
		}
	}
	record(t, results)
}

// awaitCheckpoints waits until the protection that first shows has had n more checkpoints.
func awaitCheckpoints(t *testing.T, l *lab.Lab, first *lab.Status, n uint64) *lab.Status {
	var count uint64
	for moved := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		st, err := l.HostStatus(t.Context(), first.Speaker)
		must.OK(t, err)
		switch {
		case st.Generation != first.Generation:
			t.Fatalf("the protection has ended after %d checkpoints: %s\n%s", count, st.Reason, l.Logs(40))
		case st.Checkpoints.Count-first.Checkpoints.Count >= n:
			return st
		case st.Checkpoints.Count != count:
			count, moved = st.Checkpoints.Count, time.Now()
		case time.Since(moved) > stepLimit:
			t.Fatalf("no checkpoint after number %d", count)
		}
	}
}

// measureHeap returns the KiB of anonymous memory that a process uses, in RAM or swap. It leaves
// out translated code, and mappings of vmKiB, such as the VM's memory.
func measureHeap(t *testing.T, pid, vmKiB int) (kib int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	must.OK(t, err)
	counts := false
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		n, _ := strconv.Atoi(f[1])
		switch {
		case !strings.HasSuffix(f[0], ":"): // a mapping begins
			counts = !strings.Contains(f[1], "x")
		case f[0] == "Size:":
			counts = counts && n != vmKiB
		case counts && (f[0] == "Anonymous:" || f[0] == "Swap:"):
			kib += n
		}
	}
	return kib
}

func countEntries(t *testing.T, dir string) int {
	entries, err := os.ReadDir(dir)
	must.OK(t, err)
	return len(entries)
}

func countFiles(dir string) (n int) {
	_ = filepath.WalkDir(dir, func(string, fs.DirEntry, error) error { n++; return nil }) // files come and go meanwhile
	return n
}
