package remote

import (
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

// TestCopyFileIsComplete: a file that a lost connection has cut short is not taken for the whole one on the other host.
func TestCopyFileIsComplete(t *testing.T) {
	dir := t.TempDir()
	source, to := filepath.Join(dir, "source"), filepath.Join(dir, "the other's.iso")
	must.OK(t, os.WriteFile(source, []byte("0123456789"), 0o600))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, c := range []struct{ arrives, want string }{{"head -c 5", ""}, {"cat", "0123456789"}} {
		ssh := "#!/bin/sh\nshift 6\n" + c.arrives + " | sh -c \"$1\"\n"
		must.OK(t, os.WriteFile(filepath.Join(dir, "ssh"), []byte(ssh), 0o700))
		f, err := os.Open(source)
		must.OK(t, err)
		err = (&Host{"b", "b"}).CopyFile(t.Context(), f, to)
		f.Close()
		if got, _ := os.ReadFile(to); string(got) != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: the other host has %q, %v", c.arrives, got, err)
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "tmp.*")); len(left) > 0 {
			t.Errorf("%s: %v stay there", c.arrives, left)
		}
	}
}
