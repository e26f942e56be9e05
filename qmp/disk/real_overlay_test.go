package disk

import (
	"fmt"
	"os"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/util/bounded"
)

// sizedPair is a protected VM with empty raw disks of these sizes.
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

// TestRealEmptied: a checkpoint cuts the overlays off, whatever the disk's size. QEMU's other way
// to empty them visits each cluster of the disk, and leaves its tables in the file.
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

// queueWrites has the VM's device write 16 MiB from an offset in MiB on, and returns by how many
// MiB the overlay grows in the time that those writes would need many times over.
func (h *host) queueWrites(pattern byte, from int) (grown int64) {
	h.t.Helper()
	size := func() int64 {
		st, err := os.Stat(h.layout.active(0))
		must.OK(h.t, err)
		return st.Size()
	}
	before := size()
	for n := range 16 {
		h.io(0, fmt.Sprintf("aio_write -q -P %d %dM 1M", pattern, from+n))
	}
	time.Sleep(500 * time.Millisecond)
	return (size() - before) >> 20
}

// TestRealHeldWrites: they wait, on each bus, and a checkpoint neither waits for them nor keeps
// them.
func TestRealHeldWrites(t *testing.T) {
	for _, bus := range []Bus{Virtio, SCSI, IDE} {
		t.Run(string(bus), func(t *testing.T) {
			a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
			a.layout.Bus, b.layout.Bus = bus, bus
			a.makeImages()
			a.launch(false)
			x, ctx := protect(t, a, b), testContext(t, time.Minute)
			must.OK(t, b.layout.HoldWrites(ctx, b.qemu.Monitor(), true))
			began := time.Now()
			if grown := b.queueWrites(1, 0); grown > 2+int64(time.Since(began).Seconds()) {
				t.Errorf("%d MiB were written in the hold", grown)
			}
			x.checkpoint()
			b.reads(0, 0, "0", "16M")
			b.queueWrites(2, 0)
			must.OK(t, b.layout.EndHold(ctx, b.qemu.Monitor()))
			for b.layout.MeasureOverlays() < 16<<20 {
				must.OK(t, bounded.Sleep(ctx, pollInterval))
			}
			if took := time.Since(began); took > 12*time.Second {
				t.Errorf("the writes have kept their pace of one per second: %v", took)
			}
		})
	}
}

// TestRealTakeoverHoldsWrites: the VM adds nothing to the overlays while they are synced, loses
// none of those writes, and has no limit afterwards.
func TestRealTakeoverHoldsWrites(t *testing.T) {
	a, b, x := sizedPair(t, testSize)
	a.end()
	x.cut()
	ctx := testContext(t, time.Minute)
	must.OK(t, b.layout.StopExport(ctx, b.qemu.Monitor()))
	must.OK(t, b.layout.Promote(ctx, watchedQMP{b.qemu.Monitor(), func(command string, _ obj) {
		if command != "blockdev-reopen" { // the last one before the sync
			return
		}
		began := time.Now()
		if grown := b.queueWrites(1, 0); grown > 2+int64(time.Since(began).Seconds()) {
			t.Errorf("the sync has %d MiB more to write", grown)
		}
	}}))
	var devices []struct {
		Inserted struct {
			Limit int `json:"iops_wr"`
		}
	}
	must.OK(t, b.qemu.Monitor().Run(ctx, "query-block", nil, &devices))
	if len(devices) != 1 || devices[0].Inserted.Limit != 0 {
		t.Errorf("the VM is about to run alone with %+v", devices)
	}
	x.takeOver()
	x.committed()
	b.reads(0, 1, "0", "16M")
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
