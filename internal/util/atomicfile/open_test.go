package atomicfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestOpen: root writes to no file that somebody else has chosen, and to a person's own ones as
// before.
func TestOpen(t *testing.T) {
	need.Root(t)
	const other = 12345 // tests run as root
	for _, c := range []struct {
		name        string
		link        bool
		owner       int
		want        string // in the file of the host or the user afterwards
		refused     bool
		ownerTarget int
	}{
		{"own file", false, 0, "new", false, 0},
		{"own link", true, 0, "new", false, 0},
		{"planted link", true, other, "old content", true, 0},
		{"planted file", false, other, "old content", true, other},
		{"own link to a file of somebody else", true, 0, "old content", true, other},
	} {
		dir := t.TempDir()
		path, target := filepath.Join(dir, "out"), filepath.Join(dir, "out")
		if c.link {
			target = filepath.Join(dir, "target")
		}
		must.OK(t, os.WriteFile(target, []byte("old content"), 0o644))
		must.OK(t, os.Chown(target, c.ownerTarget, c.ownerTarget))
		if c.link {
			must.OK(t, os.Symlink(target, path))
			must.OK(t, os.Lchown(path, c.owner, c.owner))
		}
		err := Write(path, []byte("new"), 0o600)
		if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "belongs to another user") {
			t.Errorf("%s: %v", c.name, err)
		}
		b, err := os.ReadFile(target)
		if err != nil || string(b) != c.want {
			t.Errorf("%s: the file has %q, want %q: %v", c.name, b, c.want, err)
		}
		if st, err := os.Stat(target); err != nil || !c.refused && st.Mode().Perm() != 0o600 {
			t.Errorf("%s: others may read it: %v, %v", c.name, st.Mode(), err)
		}
	}
	path := filepath.Join(t.TempDir(), "new")
	must.OK(t, Write(path, []byte("new"), 0o600))
	if err := Write("/dev/stdout", nil, 0o600); err != nil {
		t.Errorf("standard output: %v", err)
	}
}
