package storage

import (
	"context"
	"errors"
	"slices"
	"testing"

	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/qmp/disk"
)

// A repair overwrites the other host's images only after that host has said that it cannot keep
// them.
func TestRepairKeepsImagesUntilThereIsNoRoom(t *testing.T) {
	busy := pair.Refused{Reason: "too little memory", Cause: pair.CauseOther}
	full := pair.Refused{Reason: "no room", Cause: pair.CauseCannotSetAside}
	for _, c := range []struct {
		refusals []pair.Refused
		want     []bool // for each request, whether it asks to keep the images
	}{
		{[]pair.Refused{busy}, []bool{true, true}},
		{[]pair.Refused{{Reason: "they may be newer", Cause: pair.CauseMustKeepImage}}, []bool{true, true}},
		{[]pair.Refused{full}, []bool{true, false}},
		{[]pair.Refused{busy, full, busy}, []bool{true, true, false, false}},
	} {
		l := &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: "/i/a", Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 30}}}
		r := &Requests{Disks: newTestPair().disks(t, l)}
		r.Restore()
		r.learn(func(f *findings) { f.damaged("b", "a block differs") })
		r.Where = func() (pair.State, pair.Role, string) { return pair.Protected, pair.Speaker, "" }
		var got []bool
		r.Ask = func(_ context.Context, a pair.Ask) error {
			if a.Op != pair.OpProtect {
				return nil
			}
			_, isHeld := r.Keeps("b")
			if got = append(got, isHeld); len(got) > len(c.refusals) {
				return nil
			}
			refusal := c.refusals[len(got)-1]
			r.NoteRefusal("b", refusal)
			return errors.New(refusal.Reason)
		}
		if must.OK(t, r.Repair(t.Context())); !slices.Equal(got, c.want) {
			t.Errorf("after %v, the images are to be kept: %v, want %v", c.refusals, got, c.want)
		}
	}
}

// After a rollback, the other host is asked to keep its images until it says that it cannot.
func TestRefusedRequestIsRepeatedWithItsHold(t *testing.T) {
	l := &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: "/i/a", Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 30}}}
	r := &Requests{Disks: newTestPair().disks(t, l)}
	r.Restore()
	r.keepOther.Store(true)
	for _, cause := range []pair.Cause{pair.CauseOther, pair.CauseMustKeepImage, pair.CauseCannotSetAside} {
		if _, isHeld := r.Keeps("b"); !isHeld {
			t.Errorf("the request that is refused for the cause %q does not ask to keep the images", cause)
		}
		r.NoteRefusal("b", pair.Refused{Cause: cause})
	}
	if _, isHeld := r.Keeps("b"); isHeld {
		t.Error("a host without room is still asked to keep its images")
	}
}
