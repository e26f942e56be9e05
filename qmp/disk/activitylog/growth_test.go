package activitylog

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"colod/internal/test/must"
	"colod/qmp/nbd"
)

const gib = 1 << 30

// scatter writes to so many random blocks of a working set that begins at 3 GiB, with a time
// between two. It returns how many of them had to wait for a sync.
func scatter(t *testing.T, l *Log, set int64, writes int, apart time.Duration) (syncs int) {
	random := rand.New(rand.NewPCG(1, 2))
	for range writes {
		off := 3*gib + random.Int64N(set/4096)*4096
		if !l.durable.has(int(off / RegionSize)) {
			syncs++
		}
		must.OK(t, l.Mark(0, nbd.Range{Off: off, Len: 4096}))
		time.Sleep(apart)
	}
	return syncs
}

func TestWorkingSets(t *testing.T) {
	const slack = 600 * RegionSize // one for each write
	for _, c := range []struct {
		name      string
		set, data int64
		writes    int
		apart     time.Duration
		mostSyncs int
		mostSize  int64
	}{
		{"a database", 4 * gib, 100 * gib, 5000, 5 * time.Millisecond, 70, 4*gib + maxAhead*RegionSize},
		{"a small table", 128 << 20, 100 * gib, 5000, 5 * time.Millisecond, 70, (128 + maxAhead) * RegionSize},
		{"a write now and then", 4 * gib, 100 * gib, 100, time.Second, 100, 110 * RegionSize},
		{"more than a resync may read", 90 * gib, 100 * gib, 600, 5 * time.Millisecond, 600, MostData + slack},
		{"little data on a large disk", 30 * gib, gib, 5000, 5 * time.Millisecond, 150, 31 * gib},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, err := Create(filepath.Join(t.TempDir(), "log"), "s", []int64{100 * gib})
				must.OK(t, err)
				defer l.Close()
				l.SetData(c.data)
				if syncs := scatter(t, l, c.set, c.writes, c.apart); syncs > c.mostSyncs || l.Size() > c.mostSize {
					t.Errorf("%d syncs and %d MiB, want at most %d and %d", syncs, l.Size()>>20, c.mostSyncs, c.mostSize>>20)
				}
			})
		})
	}
}

// TestOpenableStays: what may be opened has the marked write's end, and is in the file until the
// DropRetired after the next Rotate. The log is made eager, so that it logs extents.
func TestOpenableStays(t *testing.T) {
	l, path := create(t)
	var current, retired []Openable
	rapid.Check(t, func(t *rapid.T) {
		l.growth.waits, l.growth.waited = rapid.Float64Range(0, 2*burstWaits).Draw(t, "waits"), time.Now()
		var last *Openable
		for range 3 {
			switch rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				l.Rotate()
				current, retired, last = nil, append(retired, current...), nil
			case 1:
				if err := l.DropRetired(); err != nil {
					t.Fatal(err)
				}
				retired = nil
			default:
				disk := rapid.IntRange(0, 1).Draw(t, "disk")
				last = &Openable{disk, nbd.Range{Off: rapid.Int64Range(0, sizes[disk]-1).Draw(t, "off"), Len: 1}}
				if err := l.Mark(disk, last.Range); err != nil {
					t.Fatal(err)
				}
			}
		}
		taken := l.TakeOpenable()
		if last != nil && !slices.ContainsFunc(taken, func(o Openable) bool {
			return o.Disk == last.Disk && o.Off <= last.Off && last.Off < o.Off+o.Len
		}) {
			t.Fatalf("%+v is not among %+v", last, taken)
		}
		current = append(current, taken...)
		for _, o := range slices.Concat(current, retired) {
			if o.Off+o.Len > sizes[o.Disk] || !logged(path, o.Disk, o.Range) {
				t.Fatalf("the file lacks %+v", o)
			}
		}
	})
}
