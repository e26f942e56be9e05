package report

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestReadOnlyWhatIsWanted: who asks for the newest reports, as the web page does all the time, or
// for one, does not pay for all others. Records of another version show what was decoded.
func TestReadOnlyWhatIsWanted(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, Limits{MaxSize: 256 << 10}, 100)
	names := segmentNames(t, dir)
	if len(names) < 3 {
		t.Fatalf("%d files", len(names))
	}
	foreign := appendRecord(nil, []byte(`{"version":99}`))
	for _, name := range []string{names[0], names[len(names)-1]} {
		path := filepath.Join(dir, name)
		b, err := os.ReadFile(path)
		must.OK(t, err)
		b = append(append([]byte(segmentMagic), foreign...), b[len(segmentMagic):]...)
		if name == names[0] {
			b = append(b, foreign...)
		}
		must.OK(t, os.WriteFile(path, b, 0o600))
	}
	for _, x := range []struct {
		f                     Filter
		found, first, skipped int
	}{
		{Filter{}, 100, 1, 3},
		{Filter{Last: 3}, 3, 98, 0},
		{Filter{Last: 100}, 100, 1, 2}, // what is in front of the oldest wanted one is not decoded
		{Filter{Last: 1000}, 100, 1, 3},
		{Filter{Number: 2}, 1, 2, 1},
		{Filter{Last: 2, Until: day.Add(50 * 1e9)}, 2, 49, 1},
	} {
		var got []*Report
		skipped, err := Read(dir, x.f, func(r *Report) error { got = append(got, r); return nil })
		if err != nil || len(got) != x.found || got[0].Number != uint64(x.first) || skipped != x.skipped {
			t.Errorf("%+v: %d reports, %d skipped, %v", x.f, len(got), skipped, err)
		}
	}
}

// TestFewReportsTakeLittleMemory: a reader of a few reports neither decodes nor copies the others.
// The daemon does this for each open web page, and its garbage collections delay the VMs' output.
func TestFewReportsTakeLittleMemory(t *testing.T) {
	const stored = 3000
	dir := t.TempDir()
	fill(t, dir, Limits{}, stored)
	for _, x := range []struct {
		f            Filter
		found, first int
	}{
		{Filter{Last: 3}, 3, stored - 2},
		{Filter{Number: stored - 1}, 1, stored - 1},
		{Filter{Since: day.Add((stored - 2) * time.Second)}, 2, stored - 1},
		{Filter{Until: day.Add(2 * time.Second)}, 2, 1},
		{Filter{Until: day.Add(2 * time.Second), Last: 1}, 1, 2},
	} {
		var before, after runtime.MemStats
		var got []*Report
		runtime.ReadMemStats(&before)
		_, err := Read(dir, x.f, func(r *Report) error { got = append(got, r); return nil })
		runtime.ReadMemStats(&after)
		if err != nil || len(got) != x.found || got[0].Number != uint64(x.first) {
			t.Errorf("%+v: %d reports, %v", x.f, len(got), err)
		}
		if each := (after.TotalAlloc - before.TotalAlloc) / stored; each > 300 {
			t.Errorf("%+v: %d bytes are allocated for each stored report", x.f, each)
		}
	}
}

// TestManyLastAreStreamed: a reader's number does not decide how much memory the daemon takes.
func TestManyLastAreStreamed(t *testing.T) {
	const stored = 10 * mostKept
	dir := t.TempDir()
	fill(t, dir, Limits{}, stored)
	readHeap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, next := readHeap(), uint64(8)
	_, err := Read(dir, Filter{Last: stored - 7}, func(r *Report) error {
		if next == 8 && readHeap()-before > stored*400 {
			t.Errorf("%d bytes are in use", readHeap()-before)
		}
		if r.Number != next {
			t.Fatalf("report %d, want %d", r.Number, next)
		}
		next++
		return nil
	})
	if err != nil || next != stored+1 {
		t.Errorf("it ends before %d: %v", next, err)
	}
}

// TestOpenDecodesLittle: a colod that starts opens the reports of all its VMs, and does not decode
// them all for that.
func TestOpenDecodesLittle(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, Limits{}, 2000)
	allocations := testing.AllocsPerRun(1, func() {
		s, err := Open(dir, Limits{})
		if err != nil || s.next != 2001 {
			t.Fatal(err, s)
		}
		must.OK(t, s.Close())
	})
	if allocations > 3*2000 { // decoding one takes 25
		t.Errorf("%v allocations for 2000 reports", allocations)
	}
}
