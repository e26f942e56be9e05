package storage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/test/must"
	"colod/qmp/disk"
)

// A repair asks the other host to keep its images, and never allows that they are overwritten
// before the operator has seen that host's refusal.
func TestRepairKeepsWhatItReplaces(t *testing.T) {
	busy := pair.Refused{Reason: "too little memory", Cause: pair.CauseOther}
	full := pair.Refused{Reason: "no room", Cause: pair.CauseMustKeepImage}
	for name, c := range map[string]struct {
		known    findings
		refusals []pair.Refused
		want     []bool // for each request, whether it allows to overwrite the images
		repairs  int    // how many the operator needs
		refused  bool   // host b has refused an automatic protection before the first repair
	}{
		"room":                {findings{Host: "b"}, nil, []bool{false}, 1, false},
		"busy":                {findings{Host: "b"}, []pair.Refused{busy}, []bool{false, false}, 1, false},
		"no room":             {findings{Host: "b"}, []pair.Refused{busy, full}, []bool{false, false, true}, 2, false},
		"no room, as known":   {findings{Host: "b"}, []pair.Refused{full}, []bool{false, true}, 2, true},
		"unreadable findings": {findings{Unknown: "cut off"}, nil, []bool{false}, 1, false},
	} {
		l := &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: "/i/a", Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 30}}}
		r := &Requests{Disks: newTestPair().disks(t, l)}
		r.learn(func(f *findings) { *f = c.known })
		state := pair.Protected
		if c.refused {
			state = pair.Unprotected
			r.NoteRefusal("b", full)
		}
		r.Where = func() (pair.State, pair.Role, string) { return state, pair.Primary, "" }
		var got []bool
		r.Ask = func(_ context.Context, a pair.Ask) error {
			if state = pair.Unprotected; a.Op != pair.OpProtect {
				return nil
			}
			if isKept, _ := r.Keeps("b"); !isKept {
				t.Errorf("%s: the images are not to be kept", name)
			}
			if got = append(got, r.MayOverwrite("b")); len(got) > len(c.refusals) {
				return nil
			}
			refusal := c.refusals[len(got)-1]
			r.NoteRefusal("b", refusal)
			return errors.New(refusal.Reason)
		}
		for n := 1; n <= c.repairs; n++ {
			if n > 1 && r.Repair(t.Context(), false) == nil {
				t.Errorf("%s: a retry without consent has succeeded", name)
			}
			if err := r.Repair(t.Context(), true); (err == nil) != (n == c.repairs) {
				t.Errorf("%s: repair %d answers %v", name, n, err)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the images may be overwritten: %v, want %v", name, got, c.want)
		}
	}
}

// A host that has heard of a difference keeps its images, although the source does not ask for it.
func TestDifferingImagesAreKeptUnasked(t *testing.T) {
	b := savedHost(t, "b")
	b.Opened()
	b.Left()
	b.learn(func(f *findings) { f.damaged("b", "a block differs") })
	b.Session = func() *Session {
		return &Session{With: "a", Source: &identity.Report{Floor: 1, Images: new(identity.Images)}}
	}
	must.OK(t, b.BeforeLaunch(platform.Turn{}, true, true, false))
	if kept := b.Book.ListKept(); len(kept) != 1 || !strings.Contains(kept[0].Reason, "cannot tell which") {
		t.Errorf("kept: %+v", kept)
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
