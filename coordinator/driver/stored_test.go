package driver

import (
	"testing"

	"github.com/rs/zerolog"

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
