package activitylog

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"colod/internal/test/must"
	"colod/qmp/nbd"
)

// sizes has a disk that ends within a region, and one whose bits span sectors.
var sizes = []int64{3*RegionSize + 512, 9000 * RegionSize}

func create(t testing.TB) (l *Log, path string) {
	path = filepath.Join(t.TempDir(), "log")
	l, err := Create(path, "s", sizes)
	must.OK(t, err)
	t.Cleanup(func() { l.Close() })
	return l, path
}

func logged(path string, disk int, r nbd.Range) bool {
	data, _ := os.ReadFile(path)
	regions, err := Parse(data, "s", sizes)
	for off := r.Off / RegionSize * RegionSize; err == nil && off < r.Off+r.Len; off += RegionSize {
		if _, there := slices.BinarySearchFunc(regions[disk], off, func(r nbd.Range, off int64) int { return cmp.Compare(r.Off, off) }); !there {
			return false
		}
	}
	return err == nil
}

// TestMarksStay: the file has each range from its Mark until the DropRetired that follows a Rotate.
func TestMarksStay(t *testing.T) {
	l, path := create(t)
	type mark struct {
		disk int
		r    nbd.Range
	}
	var current, retired []mark
	rapid.Check(t, func(t *rapid.T) {
		for range 4 {
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				l.Rotate()
				current, retired = nil, append(retired, current...)
			case 1:
				if err := l.DropRetired(); err != nil {
					t.Fatal(err)
				}
				retired = nil
			default:
				disk := rapid.IntRange(0, 1).Draw(t, "disk")
				off := rapid.Int64Range(0, sizes[disk]-1).Draw(t, "off")
				m := mark{disk, nbd.Range{Off: off, Len: rapid.Int64Range(1, min(3*RegionSize, sizes[disk]-off)).Draw(t, "len")}}
				if err := l.Mark(m.disk, m.r); err != nil {
					t.Fatal(err)
				}
				current = append(current, m)
			}
			for _, m := range slices.Concat(current, retired) {
				if !logged(path, m.disk, m.r) {
					t.Fatalf("the file lacks %+v", m)
				}
			}
		}
	})
	l.Rotate()
	must.OK(t, l.DropRetired())
	if l.Size() != 0 || logged(path, 0, nbd.Range{Len: 1}) {
		t.Errorf("%d bytes stay in the log", l.Size())
	}
}

// TestMarkDuringDrop: a region that is written again while it is being dropped stays in the file.
func TestMarkDuringDrop(t *testing.T) {
	l, path := create(t)
	r := nbd.Range{Off: 5000 * RegionSize, Len: 1}
	for range 50 {
		must.OK(t, l.Mark(1, r))
		l.Rotate()
		var drop sync.WaitGroup
		drop.Go(func() { _ = l.DropRetired() })
		must.OK(t, l.Mark(1, r))
		drop.Wait()
		if !logged(path, 1, r) {
			t.Fatal("the region is gone")
		}
	}
}

func TestSequentialWriterIsLoggedAhead(t *testing.T) {
	l, _ := create(t)
	syncs := 0
	for i := range 640 {
		if !l.durable.has(l.first[1] + i) {
			syncs++
		}
		must.OK(t, l.Mark(1, nbd.Range{Off: int64(i) * RegionSize, Len: RegionSize}))
	}
	if syncs > 30 || l.Size() > (640+maxAhead)*RegionSize {
		t.Errorf("%d syncs, %d MiB in the log", syncs, l.Size()>>20)
	}
}

func TestFailedWriteIsReportedAgain(t *testing.T) {
	l, _ := create(t)
	l.Close()
	for range 2 {
		if l.Mark(0, nbd.Range{Len: 1}) == nil {
			t.Error("a region counts as logged")
		}
	}
}

func TestParseRefuses(t *testing.T) {
	_, path := create(t)
	good, err := os.ReadFile(path)
	must.OK(t, err)
	for name, data := range map[string][]byte{
		"empty": nil, "cut off": good[:2*sectorSize], "zeroed": make([]byte, len(good)),
		"swapped": slices.Concat(good[sectorSize:], good[:sectorSize]), "torn": slices.Concat([]byte{1}, good[1:]),
	} {
		if _, err := Parse(data, "s", sizes); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Parse(good, "other", sizes); err == nil {
		t.Error("the log of another session is accepted")
	}
	if _, err := Parse(good, "s", []int64{sizes[0] + RegionSize, sizes[1]}); err == nil {
		t.Error("the log of other disks is accepted")
	}
}

func FuzzParse(f *testing.F) {
	l, path := create(f)
	must.OK(f, l.Mark(0, nbd.Range{Len: sizes[0]}))
	good, _ := os.ReadFile(path)
	f.Add(good)
	f.Fuzz(func(t *testing.T, data []byte) {
		regions, _ := Parse(data, "s", sizes)
		for disk := range regions {
			for _, r := range regions[disk] {
				if r.Len <= 0 || r.Off+r.Len > sizes[disk] {
					t.Errorf("disk %d: %+v", disk, r)
				}
			}
		}
	})
}
