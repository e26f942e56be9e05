package crash

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// screen is one that can be shown, or not.
type screen struct{ dark bool }

func (s screen) Picture(_ context.Context, path string) error {
	if err := os.WriteFile(path, []byte("PNG"), 0o600); err != nil || !s.dark {
		return err
	}
	return errors.New("there is none")
}

// TestKeep: of each crash the end of the console and the picture are kept, for the newest ones. The
// next colod is told of one that goes on.
func TestKeep(t *testing.T) {
	boots := uint64(1)
	open := func(dir string) *Crashes {
		return New(Options{
			VM: "g", Host: "a", Dir: dir, Boots: func() uint64 { return boots },
			Console: func(int64) ([]byte, error) { return []byte("Kernel panic"), nil },
		})
	}
	dir := filepath.Join(t.TempDir(), "crashes")
	for i := range kept + 2 { // of earlier times
		at := time.Now().Add(-time.Duration(i+1) * time.Hour).UTC().Format(stamp)
		must.OK(t, os.MkdirAll(filepath.Join(dir, at+"-"+string(pair.CrashPanic)), 0o700))
	}
	c := open(dir)
	c.Reported()
	c.Keep(t.Context(), pair.CrashPanic, screen{})
	all := c.Kept()
	if len(all) != kept || !all[0].Screen || c.Count()[string(pair.CrashPanic)] != 1 || c.Count()[string(pair.CrashHang)] != 0 {
		t.Fatalf("%d are kept, the newest %+v; counted %v", len(all), all[0], c.Count())
	}
	f, err := c.File(all[0].ID, fileConsole)
	must.OK(t, err)
	defer f.Close()
	if said, err := io.ReadAll(f); err != nil || string(said) != "Kernel panic" {
		t.Errorf("kept of the console: %q, %v", said, err)
	}
	for _, name := range []string{"../../secret", "now", filePicture} {
		if f, err := c.File(all[1].ID, name); err == nil {
			f.Close()
			t.Errorf("%s of an earlier crash can be read", name)
		}
	}

	next := open(dir) // colod is started again
	if next.Present() != pair.CrashPanic {
		t.Errorf("the next colod is told %q", next.Present())
	}
	next.Over()
	boots++ // the VM has reset itself before the crash is kept
	next.Keep(t.Context(), pair.CrashHang, screen{dark: true})
	if next.Present() != "" {
		t.Errorf("a guest that runs again counts as crashed: %q", next.Present())
	}
}
