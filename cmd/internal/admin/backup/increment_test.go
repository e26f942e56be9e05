package backup

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

const gib = 1 << 30

// backUpFile takes a backup of a raw file, which keeps its holes. It returns how many bytes were
// read from the VM's disk.
func backUpFile(t *testing.T, o Options, raw string) (read int64) {
	t.Helper()
	st, err := os.Stat(raw)
	must.OK(t, err)
	sock := filepath.Join(t.TempDir(), "s")
	qemutest.ServeNBD(t, sock, "disk", "-r", "-f", "raw", raw)
	s := newSnapshot()
	s.Disks[0].Size, o.id = st.Size(), o.To
	res, err := o.write(t.Context(), serveSnapshot(t, func() string { return sock }), s)
	must.OK(t, err)
	return res.Read
}

// writeSparse writes a file with the given pieces, and holes everywhere else.
func writeSparse(t *testing.T, size int64, pieces map[int64][]byte) string {
	f, err := os.Create(filepath.Join(t.TempDir(), "raw"))
	must.OK(t, err)
	defer f.Close()
	for off, piece := range pieces {
		_, err := f.WriteAt(piece, off)
		must.OK(t, err)
	}
	must.OK(t, f.Truncate(size))
	return f.Name()
}

// An increment of a thin disk costs what the disk's data costs, in reads and in space.
func TestIncrementReadsNoHoles(t *testing.T) {
	data := bytes.Repeat([]byte("d"), mib)
	dir := t.TempDir()
	raw := writeSparse(t, 64*gib, map[int64][]byte{0: data, 40 * gib: data})
	full, same, later := filepath.Join(dir, "full"), filepath.Join(dir, "same"), filepath.Join(dir, "later")
	whole := backUpFile(t, Options{To: full}, raw)
	if read := backUpFile(t, Options{To: same, Base: full}, raw); read > whole {
		t.Errorf("the increment has read %d bytes, and the full backup %d", read, whole)
	}
	if st, err := os.Stat(same); err != nil || st.Size() > mib/2 {
		t.Errorf("the increment of an unchanged disk: %+v, %v", st, err)
	}
	raw = writeSparse(t, 65*gib, map[int64][]byte{0: data, 64 * gib: data})
	backUpFile(t, Options{To: later, Base: same, NoCheck: true}, raw)
	if data, zeros := stored(t, later); data != mib || zeros != mib {
		t.Errorf("after a discard and a write, the increment holds %d bytes of data and %d of zeros", data, zeros)
	}
	qemuImg(t, "compare", "-f", "raw", "-F", "qcow2", raw, later)
}

// thinDay is the disk of one day. Each page of 4 KiB is a hole (0), written zeros (1), or filled
// with its value.
type thinDay struct {
	pages    []byte
	cut      int // bytes that the last page lacks
	compress bool
}

// drawDays draws a disk that is written, discarded, grown and shrunk from day to day.
func drawDays(t *rapid.T) (days []thinDay) {
	const perBlock = blockSize / (4 * kib)
	place := rapid.Custom(func(t *rapid.T) int { // in pages, and often at the edge of a block
		return perBlock*rapid.IntRange(0, 2*readAhead/blockSize).Draw(t, "block") + rapid.SampledFrom([]int{0, 1, 7, perBlock - 1}).Draw(t, "page")
	})
	var day thinDay
	for i := range 4 {
		day.pages, day.compress = slices.Clone(day.pages), rapid.IntRange(0, 3).Draw(t, "compress") == 3
		if i == 0 || rapid.Bool().Draw(t, "resize") {
			n := 1 + place.Draw(t, "size")
			day.pages, day.cut = append(day.pages, make([]byte, n)...)[:n], 512*rapid.IntRange(0, 7).Draw(t, "cut")
		}
		for range rapid.IntRange(1, 6).Draw(t, "changes") {
			from, value := place.Draw(t, "from")%len(day.pages), rapid.ByteRange(0, 3).Draw(t, "value")
			copy(day.pages[from:], bytes.Repeat([]byte{value}, 1+place.Draw(t, "length")))
		}
		days = append(days, day)
	}
	return days
}

// Each backup of a chain is restored as the disk was, whatever was a hole, zeros or data before.
func TestIncrementsOfThinDisks(t *testing.T) {
	for seed := range 8 {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			dir, base := t.TempDir(), ""
			for i, day := range rapid.Custom(drawDays).Example(seed) {
				want, pieces := make([]byte, 4*kib*len(day.pages)), map[int64][]byte{}
				for page, value := range day.pages {
					if value > 0 {
						pieces[int64(4*kib*page)] = bytes.Repeat([]byte{value - 1}, 4*kib)
						copy(want[4*kib*page:], pieces[int64(4*kib*page)])
					}
				}
				want = want[:len(want)-day.cut]
				o := Options{To: filepath.Join(dir, fmt.Sprint("day", i)), Base: base, Compress: day.compress, NoCheck: true}
				backUpFile(t, o, writeSparse(t, int64(len(want)), pieces))
				restores(t, o.To, want)
				qemuImg(t, "check", "-q", o.To)
				base = o.To
			}
		})
	}
}

// The disk's last block is short, so the base has fewer or more bytes of it after a resize.
func TestIncrementOfResizedLastBlock(t *testing.T) {
	dir, base := t.TempDir(), ""
	for i, sectors := range []int{1, 2, 1, 3} {
		disk := bytes.Repeat([]byte("d"), blockSize+512*sectors)
		o := Options{To: filepath.Join(dir, strconv.Itoa(i)), Base: base, NoCheck: true}
		must.OK(t, backUp(t, o, disk))
		restores(t, o.To, disk)
		base = o.To
	}
}

// Small clusters make a small image need many L2 tables and refcount blocks. The counts put the
// file's end at each place around the end of a refcount block.
func TestLayerWriterTables(t *testing.T) {
	need.Programs(t, "qemu-img")
	const cluster, size = 512, 4 * mib
	for _, count := range []int{0, 1, 237, 238, 239, 240, 241, 242, 243, 244, 245, 246, 247, 2000} {
		old := bytes.Repeat([]byte("b"), size)
		base, path := writeSparse(t, size, map[int64][]byte{0: old}), filepath.Join(t.TempDir(), "layer")
		qemuImg(t, "create", "-f", "qcow2", "-o", "cluster_size=512", "-b", base, "-F", "raw", path)
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must.OK(t, err)
		defer f.Close()
		if _, err := newLayerWriter(f, blockSize); err == nil {
			t.Fatal("an image with other clusters is accepted")
		}
		w, err := newLayerWriter(f, cluster)
		must.OK(t, err)
		for i := range int64(count) {
			off := 2 * i * cluster
			copy(old[off:], fmt.Sprint("cluster ", i))
			must.OK(t, w.putData(off, old[off:off+cluster]))
			if i%3 == 0 {
				clear(old[off+cluster : off+2*cluster])
				must.OK(t, w.putZeros(off+cluster))
			}
		}
		must.OK(t, w.finish())
		qemuImg(t, "check", "-q", path)
		qemuImg(t, "compare", "-f", "raw", "-F", "qcow2", writeSparse(t, size, map[int64][]byte{0: old}), path)
	}
}
