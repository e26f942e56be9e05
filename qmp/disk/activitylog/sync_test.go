package activitylog

import (
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/syncwatch"
	"colod/qmp/nbd"
)

func TestMarkWaitsForTheSync(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		l, path := create(t)
		across, far := nbd.Range{Off: RegionSize - 1, Len: 2}, nbd.Range{Off: 5000 * RegionSize, Len: 1}
		w.Require(t, path, func() bool { return logged(path, 0, across) }, func() error { return l.Mark(0, across) })

		// Linux reports a failed write-back once, and the next sync succeeds without the data.
		if w.Fail(path, func() error { return l.Mark(1, far) }) == nil || l.Mark(1, far) == nil {
			t.Error("a region counts as logged after its sync has failed")
		}
	})
}

func TestRetiredRegionStaysUntilItIsDropped(t *testing.T) {
	l, path := create(t)
	old, next := nbd.Range{Len: 1}, nbd.Range{Off: 100 * RegionSize, Len: 1} // in one sector of the file
	must.OK(t, l.Mark(0, old))
	l.Rotate()
	if open := l.TakeOpenable(); len(open) > 0 {
		t.Errorf("%v of the retired generation may be opened", open)
	}
	if must.OK(t, l.Mark(1, next)); !logged(path, 0, old) {
		t.Error("the region is gone before the round has ended")
	}
	if must.OK(t, l.DropRetired()); logged(path, 0, old) || !logged(path, 1, next) {
		t.Error("the wrong region was dropped")
	}
}

func TestUnsyncedRegionIsNotOpenable(t *testing.T) {
	l, _ := create(t)
	first := nbd.Range{Len: RegionSize}
	must.OK(t, l.Mark(0, first))
	l.TakeOpenable()
	l.Close()
	if l.Mark(0, nbd.Range{Len: sizes[0]}) == nil {
		t.Fatal("a closed log was written")
	}
	must.OK(t, l.Mark(0, first))
	for _, o := range l.TakeOpenable() {
		if !l.isDurable(0, int((o.Off+o.Len-1)/RegionSize)+1) {
			t.Errorf("%+v may be opened", o)
		}
	}
}
