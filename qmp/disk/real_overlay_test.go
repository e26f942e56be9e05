package disk

import (
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// TestRealEmptied: a checkpoint leaves the overlays' blocks where they are, as taking them away would stop the guest for long after large
// writes. The next writes use them again, so that the overlays do not grow from checkpoint to checkpoint.
func TestRealEmptied(t *testing.T) {
	a, b := newHost(t, "a"), newHost(t, "b")
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "32M")
	x := protect(t, a, b)
	space := func() (all [2]int64) {
		for i, path := range []string{b.layout.hidden(0), b.layout.active(0)} {
			var st unix.Stat_t
			must.OK(t, unix.Stat(path, &st))
			all[i] = st.Blocks * 512
		}
		return all
	}
	var first [2]int64
	for i := range 5 {
		for _, h := range []*host{a, b} {
			h.write(0, byte(2+i), []string{"0", "16M"}[i%2], "16M")
		}
		written := space()
		x.checkpoint()
		if i == 0 {
			first = written
		}
		for n, size := range space() {
			if size < 16<<20 || size < written[n] || size > first[n]+first[n]/4 {
				t.Fatalf("round %d, overlay %d: %d bytes with 16 MiB in it, %d behind the checkpoint, %d in the first round", i, n, written[n], size, first[n])
			}
		}
		b.reads(0, byte(2+i), []string{"0", "16M"}[i%2], "16M")
	}
	// What is written now counts; what the overlays held before does not.
	b.write(0, 9, "4M", "64k")
	a.end()
	x.takeOver()
	x.committed()
	b.reads(0, 6, "0", "4M")
	b.reads(0, 9, "4M", "64k")
	b.reads(0, 5, "16M", "16M")
}

func TestClusters(t *testing.T) {
	for _, c := range []struct {
		size, cluster int64
		keeps         bool
	}{{1 << 20, 64 << 10, true}, {64 << 30, 64 << 10, true}, {64<<30 + 512, 128 << 10, true}, {128 << 30, 128 << 10, true}, {128<<30 + 512, 64 << 10, false}} {
		if cluster, keeps := clusters(c.size); cluster != c.cluster || keeps != c.keeps {
			t.Errorf("%d bytes: clusters of %d, %v; want %d, %v", c.size, cluster, keeps, c.cluster, c.keeps)
		}
	}
}
