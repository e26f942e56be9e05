package coldstart

import (
	"testing"
	"time"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

const wait = 30 * time.Second

// newDisks returns the disks of host b under generation 5 of a record whose primary is a.
func newDisks(secondary string, noted uint64, images Images) *Disks {
	owner := ownership.New("g", "b", identity.New(identity.Options{}))
	owner.Learn(witness.Record{VM: "g", Generation: 5, Primary: "a", Secondary: secondary})
	d := New("g", "b", wait, &owner)
	d.Generation, d.Files = noted, images
	return &d
}

func TestWatchPrimary(t *testing.T) {
	starts, asks := [3]Verdict{StartScheduled, NoChange, StartOverdue}, [3]Verdict{NoChange, NoChange, NeedsOperator}
	for _, c := range []struct {
		name         string
		disks        *Disks
		up, diskless bool
		want         [3]Verdict // at first, just before the end of the wait, and at its end
	}{
		{"the primary is up", newDisks("b", 5, Images{}), true, false, [3]Verdict{}},
		{"the primary is missing", newDisks("b", 5, Images{}), false, false, starts},
		{"the primary has no disks", newDisks("b", 5, Images{}), true, true, [3]Verdict{StartNow, StartNow, StartNow}},
		{"neither has current disks", newDisks("b", 0, Images{}), true, true, asks},
		{"the note was withdrawn", newDisks("b", 0, Images{}), false, false, asks},
		{"the note is for an older record", newDisks("b", 4, Images{}), false, false, asks},
		{"another node is the secondary", newDisks("c", 5, Images{}), false, false, asks},
		{"the images were replaced", newDisks("b", 5, Images{Lost: "replaced"}), false, false, asks},
	} {
		var got [3]Verdict
		for i, after := range []time.Duration{0, wait - 1, wait} {
			got[i] = c.disks.WatchPrimary(time.Hour+after, c.up, c.diskless)
		}
		if got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestReturnOfPrimaryRestartsTheWait(t *testing.T) {
	d := newDisks("b", 5, Images{})
	d.WatchPrimary(time.Hour, false, false)
	if got := d.WatchPrimary(time.Hour+time.Second, true, false); got != PrimaryReturned || d.OffersStart(2*time.Hour) {
		t.Errorf("the primary is back: got %v", got)
	}
	if got := d.WatchPrimary(2*time.Hour, false, false); got != StartScheduled || !d.OffersStart(2*time.Hour) {
		t.Errorf("the primary is missing again: got %v", got)
	}
}

func TestAcceptImages(t *testing.T) {
	for _, c := range []struct {
		name, secondary string
		images          Images
		force, want     bool
	}{
		{"good", "b", Images{}, false, true},
		{"outdated", "", Images{Lost: "old"}, false, false},
		{"outdated, forced", "b", Images{Lost: "old"}, true, true},
		{"restored", "", Images{Lost: "old", Restored: true}, false, true},
		{"restored, and a secondary may have newer ones", "c", Images{Lost: "old", Restored: true}, false, false},
		{"useless, forced", "", Images{Lost: "empty", Useless: true}, true, false},
	} {
		d := newDisks(c.secondary, 0, c.images)
		if got := d.AcceptImages(c.force); got != c.want || d.BlockStart() == c.want {
			t.Errorf("%s: accepted %v, start blocked %v", c.name, got, d.BlockStart())
		}
	}
}
