package driver

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/internal/util/statefile"
)

func TestStoredHistory(t *testing.T) {
	f := stored.Copy(t, "a/pairs/guest/history")
	saved := readHistory((&Driver{state: f.Dir}).historyPath(), zerolog.Nop())
	if f.CheckWhole(t, saved); saved.Head() != "6.1u653qoj7marf" {
		t.Errorf("the newest epoch is %q", saved.Head())
	}
}

func TestStoredPartner(t *testing.T) {
	d := &Driver{state: stored.Copy(t, "a/pairs/guest/partner").Dir}
	if got := d.readPartner(); got != "b" {
		t.Errorf("the partner is %q, want b", got)
	}
}

func TestStoredWish(t *testing.T) {
	f := stored.Copy(t, "a/pairs/guest/wish")
	var kept keptWish
	must.OK(t, statefile.Read(f.Path, wishKind, &kept))
	must.OK(t, kept.Wish.Check())
	f.CheckWhole(t, kept)
}

func TestStoredNotes(t *testing.T) {
	open := func(f stored.File) (*notes, pair.Start) {
		return openNotes(notesOptions{Dir: f.Dir, Log: zerolog.Nop(), Post: func(pair.Event) {}}, 1)
	}
	f := stored.Copy(t, "a/pairs/guest/newest-record")
	_, start := open(f)
	if f.CheckWhole(t, start.Last); start.Last.Record.Primary != "a" || start.Last.Record.Secondary != "b" {
		t.Errorf("the newest record is %+v", start.Last)
	}

	f = stored.Copy(t, "a/pairs/guest/maintenance")
	n, _ := open(f)
	n.Restore()
	f.CheckWhole(t, n.Maintenance())

	if _, start = open(stored.Copy(t, "b/pairs/guest/heir")); start.Heir != 6 {
		t.Errorf("host b is the heir of generation %d, want 6", start.Heir)
	}
}
