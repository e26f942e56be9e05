package ownership

import (
	"testing"

	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

func record(gen uint64, primary, secondary string) witness.Record {
	return witness.Record{VM: "g", Generation: gen, Primary: primary, Secondary: secondary}
}

// newOwner returns the tracker of host a, which has just won generation 5 for itself alone.
func newOwner() *Tracker {
	t := New("g", "a", identity.New(identity.Options{}))
	t.FinishSwap(record(5, "a", ""), true)
	return &t
}

// failSwap runs a swap that names a secondary, and is neither won nor lost.
func failSwap(t *Tracker, mayApply bool) {
	t.BeginSwap(1, record(0, "a", "b"))
	t.SwapOp = 0
	t.FailSwap(mayApply)
}

func TestMayRunAlone(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(*Tracker)
		want bool
	}{
		{"won", func(*Tracker) {}, true},
		{"a late answer", func(t *Tracker) { t.FinishRead(record(4, "b", "")) }, true},
		{"a secondary", func(t *Tracker) { t.FinishRead(record(6, "a", "b")) }, false},
		{"another primary", func(t *Tracker) { t.FinishRead(record(6, "b", "")) }, false},
		{"ended", func(t *Tracker) { t.FinishRead(witness.Record{Generation: 6, Primary: "a", Ended: true}) }, false},
		{"the end is being written", func(t *Tracker) { t.BeginSwap(1, witness.Record{Primary: "a", Ended: true}) }, false},
		{"a write failed", func(t *Tracker) { failSwap(t, false) }, true},
		{"a write may be late", func(t *Tracker) { failSwap(t, true); t.FinishRead(record(5, "a", "")) }, false},
		{"that write was overtaken", func(t *Tracker) { failSwap(t, true); t.FinishRead(record(6, "a", "")) }, true},
		{"a write was abandoned", func(t *Tracker) { t.BeginSwap(1, record(0, "a", "b")); t.AbandonSwap() }, false},
		{"the arbiter was set back", func(t *Tracker) { t.BeginRead(1, 5, 0); t.DetectStaleRead(record(4, "a", "")) }, false},
		{"only read since colod started", func(t *Tracker) {
			*t = New("g", "a", identity.New(identity.Options{}))
			t.FinishRead(record(5, "a", ""))
		}, false},
	} {
		tr := newOwner()
		if c.then(tr); tr.MayRunAlone() != c.want {
			t.Errorf("%s: got %v, want %v", c.name, !c.want, c.want)
		}
	}
}

func TestStaleRecord(t *testing.T) {
	for _, c := range []struct {
		name              string
		known, answer     witness.Record
		newest            uint64 // among the connected hosts
		stale, mayRewrite bool
	}{
		{"the same", record(5, "a", "b"), record(5, "a", "b"), 5, false, false},
		{"newer", record(5, "a", "b"), record(6, "b", ""), 5, false, false},
		{"older, and a was alone", record(5, "a", ""), record(3, "b", ""), 5, true, true},
		{"older, and b may have taken over", record(5, "a", "b"), record(3, "a", ""), 5, true, false},
		{"older than another node's", record(5, "a", ""), record(5, "a", ""), 6, true, false},
		{"different in the same generation", record(5, "a", ""), record(5, "b", ""), 5, true, true},
		{"gone, on the primary", record(5, "a", "b"), witness.Record{}, 5, true, true},
		{"gone, on the secondary", record(5, "b", "a"), witness.Record{}, 5, true, false},
	} {
		tr := New("g", "a", identity.New(identity.Options{}))
		tr.Learn(c.known)
		tr.BeginRead(1, c.newest, 0)
		stale := tr.DetectStaleRead(c.answer)
		if mayRewrite := stale && tr.MayRewrite(c.newest); stale != c.stale || mayRewrite != c.mayRewrite {
			t.Errorf("%s: stale %v, may rewrite %v; want %v, %v", c.name, stale, mayRewrite, c.stale, c.mayRewrite)
		}
	}
}

func TestRewriteGoesAboveAllKnownGenerations(t *testing.T) {
	tr, stale := newOwner(), record(3, "b", "")
	tr.BeginRead(1, 8, 0)
	tr.DetectStaleRead(stale)
	if prev, next := tr.BeginRewrite(2, 8, witness.Record{Primary: "a"}); prev != stale || next != record(9, "a", "") {
		t.Errorf("swaps %v for %v", prev, next)
	}
}

func TestDetectNewWitness(t *testing.T) {
	for _, c := range []struct {
		saved, present string
		replaced       bool
	}{{"x", "x", false}, {"", "x", false}, {"x", "", false}, {"x", "y", true}} {
		tr := New("g", "a", identity.New(identity.Options{}))
		tr.Restore(record(5, "a", ""), c.saved, false)
		tr.DetectNewWitness(c.present)
		if tr.Record.Exists() == c.replaced || tr.WasPrimaryAtFormerWitness() != c.replaced {
			t.Errorf("%+v: the record is %v", c, tr.Record)
		}
	}
}

func TestOtherCopy(t *testing.T) {
	handover := FormatHandover("b", "switchover")
	for _, c := range []struct {
		record witness.Record
		want   string
	}{
		{witness.Record{Primary: "a"}, ""},
		{witness.Record{Primary: "a", Reason: handover}, "b"},
		{witness.Record{Primary: "a", Secondary: "c", Reason: handover}, "c"},
		{witness.Record{Primary: "a", Ended: true, Reason: handover}, ""},
		{witness.Record{Primary: "b", Reason: handover}, ""},
	} {
		tr := New("g", "a", identity.New(identity.Options{}))
		if tr.Learn(c.record); tr.OtherCopy() != c.want {
			t.Errorf("%#v: got %q, want %q", c.record, tr.OtherCopy(), c.want)
		}
	}
}
