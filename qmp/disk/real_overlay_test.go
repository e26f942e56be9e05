package disk

import (
	"fmt"
	"os"
	"testing"
	"time"

	"colod/internal/test/must"
)

// sizedPair is a protected pair with empty raw disks of these sizes.
func sizedPair(t testing.TB, sizes ...int64) (a, b *host, x *protection) {
	formats := make([]string, len(sizes))
	for i := range formats {
		formats[i] = Raw
	}
	a, b = newHost(t, "a", formats...), newHost(t, "b", formats...)
	for i, size := range sizes {
		a.layout.Disks[i].Size, b.layout.Disks[i].Size = size, size
	}
	a.makeImages()
	a.launch(false)
	return a, b, protect(t, a, b)
}

// TestRealEmptied: a checkpoint cuts the overlays off, whatever the disk's size. QEMU's other way to empty
// them visits each cluster of the disk, and leaves its tables in the file.
func TestRealEmptied(t *testing.T) {
	for _, size := range []int64{testSize, 64 << 30, 2 << 40} {
		t.Run(fmt.Sprint(size>>20, "M"), func(t *testing.T) {
			a, b, x := sizedPair(t, size)
			a.write(0, 1, "0", "32M")
			x.checkpoint()
			wantLengths := func(least, most int64) {
				t.Helper()
				for _, path := range []string{b.layout.hidden(0), b.layout.active(0)} {
					st, err := os.Stat(path)
					must.OK(t, err)
					if st.Size() < least || st.Size() > most {
						t.Fatalf("%s has %d bytes, want %d to %d", path, st.Size(), least, most)
					}
				}
			}
			for i := range 3 {
				at := []string{"0", "16M"}[i%2]
				a.write(0, byte(2+i), at, "16M")
				b.write(0, byte(2+i), at, "16M")
				wantLengths(16<<20, 17<<20)
				x.checkpoint()
				wantLengths(0, 256<<10)
				b.reads(0, byte(2+i), at, "16M")
			}
			// What is written now counts; what the overlays held before does not.
			b.write(0, 9, "4100k", "4k")
			b.write(0, 8, "5121k", "512")
			a.write(0, 7, "4M", "64k")
			a.end()
			x.takeOver()
			x.committed()
			b.reads(0, 4, "0", "4100k")
			b.reads(0, 9, "4100k", "4k")
			b.reads(0, 4, "4104k", "1017k")
			b.reads(0, 8, "5121k", "512")
			b.reads(0, 3, "16M", "16M")
		})
	}
}

// BenchmarkRealIdleCheckpoint measures what disks add to a checkpoint in which nothing was written.
func BenchmarkRealIdleCheckpoint(b *testing.B) {
	const gib = 1 << 30
	for _, sizes := range [][]int64{{testSize}, {64 * gib}, {2048 * gib}, {100 * gib, 100 * gib, 100 * gib, 100 * gib}} {
		b.Run(fmt.Sprint(len(sizes), "x", sizes[0]>>20, "M"), func(b *testing.B) {
			_, _, x := sizedPair(b, sizes...)
			var took []time.Duration
			for b.Loop() {
				began := time.Now()
				x.checkpoint()
				took = append(took, time.Since(began))
			}
			reportFastest(b, took)
		})
	}
}
