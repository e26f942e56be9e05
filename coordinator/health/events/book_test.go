package events

import (
	"encoding/json"
	"reflect"
	"strconv"
	"testing"
	"time"

	"colod/coordinator/health/timeline"
	"colod/internal/test/must"
)

func open(t *testing.T, dir, host string) *Book {
	b, err := OpenBook(dir, host, func(timeline.Entry) {})
	must.OK(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

// TestFullBooksConverge: hosts that were apart for long keep the same newest entries, also after a
// restart.
func TestFullBooksConverge(t *testing.T) {
	dir := t.TempDir()
	a, b := open(t, t.TempDir(), "a"), open(t, dir, "b")
	for i := range maxEntries + 100 {
		a.Record(time.Unix(int64(1000+2*i), 0), timeline.Fact{Kind: timeline.Note, Detail: strconv.Itoa(i)})
		if i%100 == 0 {
			b.Record(time.Unix(int64(1001+2*i), 0), timeline.Fact{Kind: timeline.Paused})
		}
	}
	fromA, fromB := a.All(), b.All()
	a.Merge(fromB.Entries...)
	b.Merge(fromA.Entries...)
	must.OK(t, b.Close())
	if got := open(t, dir, "b").All(); len(got.Entries) != maxEntries || !reflect.DeepEqual(got, a.All()) || got.Digest == fromA.Digest {
		t.Errorf("b has %d entries and the digest %s, a has %s and had %s", len(got.Entries), got.Digest, a.Digest(), fromA.Digest)
	}
}

// A long list must not overflow the store's queue, wherever the known entries are in that list.
func TestMergeStoresAllBetweenKnownEntries(t *testing.T) {
	var all []timeline.Entry
	b := open(t, t.TempDir(), "b")
	for i := range maxEntries {
		all = append(all, timeline.Entry{ID: strconv.Itoa(i), Order: int64(i + 1), What: "note"})
		if i%mergeBatch == mergeBatch-1 {
			b.Merge(all[i])
		}
	}
	if b.Merge(all...); b.store.Lost() > 0 {
		t.Errorf("%d entries are not stored", b.store.Lost())
	}
}

func TestEffectFollowsCauseWithWrongClock(t *testing.T) {
	a, b := open(t, t.TempDir(), "a"), open(t, t.TempDir(), "b")
	a.Record(time.Unix(5000, 0), timeline.Fact{Kind: timeline.Protected})
	b.Merge(a.All().Entries...)
	b.Record(time.Unix(10, 0), timeline.Fact{Kind: timeline.Moved})
	if got := b.Select("", time.Time{}).Entries; len(got) != 2 || got[1].Kind != timeline.Moved {
		t.Errorf("%+v", got)
	}
}

func TestLastTakeover(t *testing.T) {
	b := open(t, t.TempDir(), "b")
	for i, vm := range []string{"earlier", "along", "last"} {
		b.Record(time.Unix([]int64{100, 1000, 1001}[i], 0), timeline.Fact{Kind: timeline.Moved, VM: vm, Cause: timeline.HostLost})
	}
	b.Record(time.Unix(1002, 0), timeline.Fact{Kind: timeline.Moved, VM: "planned", Cause: timeline.Request})
	if got := b.Select("", time.Unix(2000, 0)); len(got.Entries) > 0 || got.LastTakeover.VM != "last" || len(got.MovedAlong) != 1 || got.MovedAlong[0].VM != "along" {
		t.Errorf("of all VMs: %+v", got)
	}
	if got := b.Select("along", time.Time{}); len(got.Entries) != 1 || got.LastTakeover.VM != "along" || got.MovedAlong != nil {
		t.Errorf("of one VM: %+v", got)
	}
}

// FuzzDecode: what a host accepts, it can pass on.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"id":"x","order":1,"time":"2026-01-01T00:00:00Z","what":"web1 moved to host b","replaces":["y"]}`))
	f.Add([]byte(`{"id":"x","order":-1}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		e, err := DecodeEntry(body)
		if err != nil {
			return
		}
		again, err := json.Marshal(e)
		must.OK(t, err)
		_, err = DecodeEntry(again)
		must.OK(t, err)
	})
}

// TestSelectCompletesOnce: each open web page asks every second, mostly when nothing has changed.
func TestSelectCompletesOnce(t *testing.T) {
	b := open(t, t.TempDir(), "a")
	if got := b.Select("", time.Time{}).Entries; got == nil {
		t.Error("an empty book has null as its entries")
	}
	record := func(vm string) {
		b.Record(time.Now(), timeline.Fact{Kind: timeline.BackedUp, VM: vm, Detail: "/backup"})
	}
	for range maxEntries {
		record("web1")
	}
	if n := testing.AllocsPerRun(5, func() { b.Select("", time.Time{}) }); n > 10 {
		t.Errorf("%v allocations for a book that has not changed", n)
	}
	before := b.Select("", time.Time{})
	record("web2")
	if got := b.Select("web2", time.Time{}); len(got.Entries) != 1 || got.Digest != b.Digest() {
		t.Errorf("after a new entry: %+v", got)
	}
	if got := b.Select("", time.Time{}).Entries; len(got) != maxEntries || got[0].ID != before.Entries[1].ID || got[maxEntries-1].VM != "web2" {
		t.Errorf("%d entries, from %+v to %+v", len(got), got[0], got[len(got)-1])
	}
}
