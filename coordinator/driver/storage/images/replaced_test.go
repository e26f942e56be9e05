package images

import (
	"errors"
	"os"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// rollBack gives the VM on host a older data, and copies that to a host that then lacks the
// snapshot of the replaced disks.
func rollBack(a, to *host) {
	a.NoteLeft()
	a.write("system", "rolled back")
	a.NoteOpened(false, false)
	a.boot("3.a")
	c := Copy{From: a.side(), Hold: true}
	must.OK(a.t, errors.Join(to.launchSecondary(c), to.Layout.BeginCopy("s", "a")))
	to.BeginCopy(c.From.Report)
	to.fill("system", a.read("system"))
	must.OK(a.t, to.EndCopy(c.From))
	to.AwaitSnapshot(c.From)
	must.OK(a.t, to.Layout.Follow("s"))
	to.history = a.history
	a.begin("4.a")
	to.begin("4.a")
}

func TestReplacedDisksOutliveThePrimary(t *testing.T) {
	moveAway := func(b *host) {
		c := newHost(t, "c", "system")
		b.begin("5.b")
		b.protect(c, "6.bc")
		b.NoteLeft()
		c.begin("7.c")
		b.copyFrom(c, false)
		must.OK(t, b.NoteSnapshots())
	}
	for name, then := range map[string]func(a, b *host){
		"takeover":       func(_, b *host) { must.OK(t, b.KeepFormer()) },
		"another source": func(_, b *host) { moveAway(b) },
		"the source has lost the snapshot": func(a, b *host) {
			b.NoteLeft()
			b.copyFrom(a, false)
		},
		"state_dir is lost": func(_, b *host) {
			must.OK(t, os.RemoveAll(b.path("state")))
			b.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t, "system")
			b.NoteLeft()
			rollBack(a, b)
			then(a, b)
			b.expectKept("shared system")
			if kept := b.ListKept(); len(kept) != 1 || !strings.Contains(kept[0].Reason, "before a rollback") {
				t.Errorf("kept: %+v", kept)
			}
		})
	}
}

func TestReplacedDisksGoWhenTheSnapshotArrives(t *testing.T) {
	a, b := newPair(t, "system")
	b.NoteLeft()
	rollBack(a, b)
	must.OK(t, b.NoteSnapshots())
	b.expectKept()
	if _, err := os.Stat(b.path("system" + reasonsSuffix)); err == nil || b.AwaitsSnapshot() {
		t.Error("a note is left")
	}
}

// After a rollback the secondary goes to host c, so b's image at its own path has the replaced
// disks.
func TestThirdHostKeepsReplacedDisks(t *testing.T) {
	for hasSnapshot, want := range map[bool][]string{false: {"shared system"}, true: nil} {
		a, b := newPair(t, "system")
		c := newHost(t, "c", "system")
		b.NoteLeft()
		rollBack(a, c)
		if hasSnapshot {
			must.OK(t, c.NoteSnapshots())
		}
		c.begin("5.c")
		b.copyFrom(c, false)
		b.expectKept(want...)
	}
}
