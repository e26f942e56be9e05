package e2e

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
)

// TestDisk: a VM whose redis has each write on a replicated disk before it answers, with a second
// replicated disk and one that both hosts share and only read, and a CD that it reads all the time.
// QEMUs are lost under load; each time the clients miss nothing, and protection comes back with the
// disks. In the end the images of both hosts, as a sudden death leaves them, have clean file
// systems with every write that was answered. In full the first twenty losses are all the
// primary's: the roles alternate.
func TestDisk(t *testing.T) {
	beside(t)
	pool := filepath.Join(t.TempDir(), "shared.raw")
	content := bytes.Repeat([]byte("what both nodes have\n"), 1<<20/21+1)[:1<<20]
	if err := os.WriteFile(pool, content, 0o600); err != nil {
		t.Fatal(err)
	}
	seed := filepath.Join(t.TempDir(), "seed.iso")
	if err := os.WriteFile(seed, content[:366<<10], 0o600); err != nil {
		t.Fatal(err)
	}
	l := up(t, "disk", lab.Options{
		CDROMs: []string{seed},
		Disk:   "64M", Encryption: "tls", Differences: "64M", NoRestart: true,
		MoreDisks: []lab.Disk{{Size: "32M", Kind: "replicated"}, {Size: "1M", Kind: "shared", Image: pool}},
	})
	inVM(t, l, "mkdir -p /mnt && mount /dev/vdb /mnt")
	inVM(t, l, "while sleep 0.3; do echo 1 > /proc/sys/vm/drop_caches; md5sum < /dev/sr0 >> /tmp/cd; done < /dev/null > /dev/null 2>&1 &")
	loads := []client.Load{
		{Kind: client.Redis, Name: "one", Size: 1, Rate: 20}, {Kind: client.Redis, Name: "many", Size: 8, Rate: 4},
		{Kind: client.Echo, Rate: 10 << 10},
	}
	answered := map[string]int64{}
	var gaps, protect figures
	n := rounds(4, 40)
	for i := range n {
		before := status(t, l)
		victim := before.Speaker
		if i%4 == 2 && (!long || i >= n/2) {
			victim = other(victim)
		}
		gap, longest := watchedDisk(t, l, loads, answered, func() {
			inVM(t, l, fmt.Sprintf("echo round %d >> /mnt/log && sync", i))
			fault(t, l, lab.KillQEMU, victim)
			start := time.Now()
			awaitPrimary(t, l, before)
			if err := l.AwaitState(t.Context(), "protected"); err != nil {
				t.Fatalf("%v\n%s", err, l.Logs(40))
			}
			protect = append(protect, time.Since(start).Seconds())
		})
		// Of the disks only what differs was copied; after the loss of a secondary the primary
		// knows what that is.
		if c := status(t, l).Disks.Copied; c == nil || !c.Changes || c.Compared != (victim == before.Speaker) || c.Bytes > 16<<20 {
			t.Errorf("round %d: the disks were copied like this: %+v", i, c)
		} else {
			t.Logf("round %d: %.1f MiB of the disks' 96 MiB copied in %d ms, compared %v", i, float64(c.Bytes)/(1<<20), c.Took, c.Compared)
		}
		gaps = append(gaps, gap)
		t.Logf("round %d: %s lost %s: %.0f ms until an answer, longest pause %.0f ms, protected after %.1f s, answered %v", i, before.Speaker, victim, gap, longest, protect[i], answered)
		if got := inVM(t, l, "wc -l < /mnt/log; echo > /dev/vdc; head -c 21 /dev/vdc"); !strings.Contains(got, fmt.Sprint(i+1, "\n")) || !strings.Contains(got, "what both nodes have") {
			t.Errorf("the other disks have %q", got)
		}
		if got, want := inVM(t, l, "rm /tmp/cd; while ! [ -s /tmp/cd ]; do sleep 0.1; done; cat /tmp/cd"), fmt.Sprintf("%x  -\n", md5.Sum(content[:366<<10])); got != want {
			t.Errorf("the guest reads %q from its CD, want %q", got, want)
		}
		if out, err := exec.Command("qemu-io", "-f", "raw", "-c", "write 0 512", pool).CombinedOutput(); err == nil || !strings.Contains(string(out), "lock") {
			t.Errorf("the shared image can be written by others: %v: %s", err, out)
		}
		if t.Failed() {
			t.Fatalf("logs of the nodes:\n%s", l.Logs(60))
		}
	}
	if last := status(t, l).Checkpoints.Last; last == nil || last.WireBytes == 0 || last.WireBytes > last.Bytes+last.Bytes/10 {
		t.Errorf("the state cannot be sent as differences: %+v", last)
	}
	t.Logf("until an answer, ms: %s; until protected again, s: %s; load average %s", gaps, protect, loadAverage())
	record(t, map[string]any{"gap_ms": gaps, "protected_s": protect})
	if got := readFile(pool); got != string(content) {
		t.Error("the shared image has changed")
	}
	// Everything dies at once.
	for _, kind := range []string{lab.KillColod, lab.KillQEMU} {
		for _, host := range []string{lab.HostA, lab.HostB} {
			fault(t, l, kind, host)
		}
	}
	for _, host := range []string{lab.HostA, lab.HostB} {
		counts := onImage(t, l.DiskImage(host))
		for name, want := range answered {
			if got := counts["colod:"+name]; got < want {
				t.Errorf("image of node %s: %d increments of %s, %d were answered", host, got, name, want)
			}
		}
		t.Logf("image of node %s: clean, %v", host, counts)
		if got := fileOn(t, l.MoreImage(host, 0), "/log"); strings.Count(got, "round ") != n {
			t.Errorf("second image of node %s: %q, want %d rounds", host, got, n)
		}
	}
}

// watchedDisk is watched for clients of redis: it also keeps what was answered.
func watchedDisk(t *testing.T, l *lab.Lab, loads []client.Load, answered map[string]int64, happen func()) (gap, longest float64) {
	t.Helper()
	s := begin(t, l, working, loads...)
	unbroken(t, s, "before")
	happen()
	time.Sleep(time.Second)
	marked := unbroken(t, s, "afterwards")
	for i, r := range finished(t, s) {
		gap, longest = max(gap, marked[i].FirstMS), max(longest, marked[i].PauseMS)
		if r.Kind == client.Redis {
			n, err := strconv.ParseInt(r.Last, 10, 64)
			if err != nil || n <= answered[r.Name] {
				t.Errorf("client %s: the last answer is %q, after %d", r.Name, r.Last, answered[r.Name])
			}
			answered[r.Name] = n
		}
	}
	return gap, longest
}

// imageTool runs a program of e2fsprogs, or another one.
func imageTool(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	if path, err := exec.LookPath(name); err == nil {
		cmd.Path, cmd.Err = path, nil
	} else {
		cmd.Path, cmd.Err = filepath.Join("/sbin", name), nil
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// checkedCopy is a copy of an image whose file system is clean once its journal was replayed.
func checkedCopy(t *testing.T, from string) string {
	t.Helper()
	img := filepath.Join(t.TempDir(), "disk.raw")
	imageTool(t, "cp", "--sparse=always", from, img)
	imageTool(t, "e2fsck", "-y", "-E", "journal_only", img)
	imageTool(t, "e2fsck", "-f", "-n", img)
	return img
}

// fileOn is the content of a file on an image.
func fileOn(t *testing.T, from, name string) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), "file")
	imageTool(t, "debugfs", "-R", "dump "+name+" "+out, checkedCopy(t, from))
	return readFile(out)
}

// onImage checks the file system on a copy of an image, and counts the increments of each key in
// redis' file.
func onImage(t *testing.T, name string) map[string]int64 {
	t.Helper()
	dir := t.TempDir()
	imageTool(t, "debugfs", "-R", "rdump /appendonlydir "+dir, checkedCopy(t, name))
	files, err := filepath.Glob(filepath.Join(dir, "appendonlydir", "*.incr.aof"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no file of redis on %s: %v", name, err)
	}
	counts := map[string]int64{}
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		// *2 $4 INCR $n KEY, a line each.
		for entry := range bytes.SplitSeq(data, []byte("\r\n$4\r\nINCR\r\n")) {
			if f := strings.SplitN(string(entry), "\r\n", 3); len(f) > 1 && f[0] == fmt.Sprintf("$%d", len(f[1])) {
				counts[f[1]]++
			}
		}
	}
	return counts
}
