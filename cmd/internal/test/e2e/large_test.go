package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
)

// TestLarge: a VM with eight disks and four network cards, with clients on all of them, loses its
// primary's QEMU. In full its first disk has 40 GiB, of which 20 are in use. It reports how long
// the copies take, what the status says meanwhile, and how much memory colod needs.
func TestLarge(t *testing.T) {
	beside(t)
	size, used, more := int64(256<<20), int64(64<<20), "16M"
	if long {
		size, used, more = 40<<30, 20<<30, "1G"
	}
	dir := t.TempDir()
	images := map[string]string{lab.HostA: filepath.Join(dir, "a.raw"), lab.HostB: filepath.Join(dir, "b.raw")}
	fill(t, images[lab.HostA], size, used)
	opt := lab.Options{Cards: 4, Disk: fmt.Sprintf("%dM", size>>20), Images: images}
	for range 7 {
		opt.MoreDisks = append(opt.MoreDisks, lab.Disk{Size: more, Kind: "replicated"})
	}
	l := up(t, "large", opt)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs of the nodes:\n%s", l.Logs(60))
		}
	})
	first := status(t, l)
	if c := first.Disks.Copied; c == nil || c.Bytes < uint64(used)/10*9 { // the file system has zeros in some places
		t.Fatalf("the first copy: %+v", c)
	} else {
		t.Logf("first copy: %d MiB in %.1f s; %s", c.Bytes>>20, float64(c.Took)/1000, peaks(t, l))
	}
	const each = "for d in b c d e f g h; do "
	inVM(t, l, each+"echo this is disk $d > /dev/vd$d; done; sync")

	var loads []client.Load
	for card := range 4 {
		load := client.Load{Kind: client.Echo, Rate: 40 << 10, Name: fmt.Sprintf("card %d", card)}
		if card > 0 {
			load.Host = lab.CardIPv4(card)
		}
		loads = append(loads, load)
	}
	gap, _ := watched(t, l, loads, 2*time.Second, func(mark func()) {
		fault(t, l, lab.KillQEMU, first.Speaker)
		mark()
		awaitPrimary(t, l, first)
	})
	t.Logf("clients heard nothing for %.0f ms", gap)
	began, said := time.Now(), ""
	for st := status(t, l); !st.Protected(); st = status(t, l) {
		if c := st.Disks; c != nil && c.Copying != nil && c.Copying.Rate > 0 && time.Since(began) > 5*time.Second {
			said = fmt.Sprintf("after %.0f s: %+v", time.Since(began).Seconds(), *c.Copying)
		}
		if time.Since(began) > 20*time.Minute {
			t.Fatalf("not protected: %s: %s; %s", st.State, st.Reason, said)
		}
		time.Sleep(100 * time.Millisecond)
	}
	if long && said == "" {
		t.Error("the status does not say how fast the copy is")
	}
	c := status(t, l).Disks.Copied
	if c == nil || !c.Compared || c.Bytes > uint64(used)/10+16<<20 {
		t.Errorf("after the takeover the disks were copied like this: %+v", c)
	} else {
		t.Logf("protected again after %.1f s, %d MiB copied; last word on the copy %s; %s", time.Since(began).Seconds(), c.Bytes>>20, said, peaks(t, l))
	}
	for i, line := range strings.Split(strings.TrimSpace(inVM(t, l, each+"head -n 1 /dev/vd$d; done")), "\n") {
		if want := fmt.Sprintf("this is disk %c", 'b'+i); line != want {
			t.Errorf("disk %d has %q, want %q", i+1, line, want)
		}
	}
}

// fill makes an image of some size, of which a part has random data.
func fill(t *testing.T, path string, size, used int64) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err = io.CopyN(f, rand.Reader, used); err == nil {
		err = f.Truncate(size)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// peaks says how much memory the daemons have had at most.
func peaks(t *testing.T, l *lab.Lab) string {
	t.Helper()
	all := "memory at most:"
	for _, host := range l.Hosts() {
		pid, err := l.Daemon(host)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(readFile(fmt.Sprintf("/proc/%d/status", pid))) {
			if kb, ok := strings.CutPrefix(line, "VmHWM:"); ok {
				all += " " + host + " " + strings.TrimSpace(kb)
			}
		}
	}
	return all
}
