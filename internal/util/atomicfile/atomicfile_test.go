package atomicfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	for i, replace := range []func(string, []byte) error{Replace, ReplaceQuick, Replace} {
		want := string(rune('a' + i))
		must.OK(t, replace(path, []byte(want)))
		if b, err := os.ReadFile(path); err != nil || string(b) != want {
			t.Errorf("%q, %v; want %q", b, err, want)
		}
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	// What cannot be replaced stays, and nothing is left beside it.
	sub := filepath.Join(dir, "sub")
	must.OK(t, os.MkdirAll(filepath.Join(sub, "full"), 0o700))
	if Replace(sub, nil) == nil || Replace(filepath.Join(dir, "none", "f"), nil) == nil {
		t.Error("replaced a directory, or a file in none")
	}
	// A cause that stays has one text, which names the file.
	for _, bad := range []string{filepath.Join(dir, "none", "f"), sub} {
		if a, b := Replace(bad, nil), Replace(bad, nil); a.Error() != b.Error() || !strings.Contains(a.Error(), bad+":") {
			t.Errorf("%v, then %v", a, b)
		}
	}
	if all, err := os.ReadDir(dir); err != nil || len(all) != 2 {
		t.Errorf("%v, %v", all, err)
	}
}
