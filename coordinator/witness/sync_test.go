package witness

import (
	"errors"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/syncwatch"
)

// Another host may have read a record whose directory is not synced, so that swap has not failed.
func TestUnsyncedSwapIsUnknown(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		dir := t.TempDir()
		f, err := OpenFile(dir)
		must.OK(t, err)
		_, err = f.Get(t.Context(), "g")
		must.OK(t, err)
		swap := func() error {
			_, err := f.Swap(t.Context(), Record{}, Record{VM: "g", Generation: 1, Primary: "a"})
			return err
		}
		if err := w.Fail(filepath.Join(dir, "*"), swap); err == nil || errors.Is(err, ErrUnknown) {
			t.Errorf("the content is not synced: %v", err)
		}
		if err := w.Fail(dir, swap); !errors.Is(err, ErrUnknown) {
			t.Errorf("the directory is not synced: %v", err)
		}
	})
}

// A host that has kept an identity which the directory loses in a power cut would refuse it for
// good.
func TestIdentityIsSyncedBeforeItIsKept(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		dir, kept := t.TempDir(), Kept(filepath.Join(t.TempDir(), "arbiter.id"))
		f, err := OpenFile(dir)
		must.OK(t, err)
		must.OK(t, f.Keep(kept))
		w.Require(t, dir, func() bool {
			there, _ := readIdentity(filepath.Join(dir, identityFile))
			own, _ := kept.Read()
			return there != "" && own == ""
		}, f.identify)
	})
}

func TestSiteSwapCompares(t *testing.T) {
	f, err := OpenFile(t.TempDir())
	must.OK(t, err)
	for _, c := range []struct{ prev, next, want string }{{"", "1", "1"}, {"", "2", "1"}, {"1", "3", "3"}, {"1", "4", "3"}} {
		if now, err := f.SwapSite(t.Context(), []byte(c.prev), []byte(c.next)); err != nil || string(now) != c.want {
			t.Errorf("%+v: %q, %v", c, now, err)
		}
	}
}
