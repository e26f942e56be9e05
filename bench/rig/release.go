package rig

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"colod/deploy/lab"
)

// This file builds the earlier release of colod that a benchmark compares with.

// FindRelease returns the program and its name in results. asked is a revision, the path of a built
// program, or "" for lab.BaseRelease.
func FindRelease(t *TB, asked string) (program, name string) {
	if st, err := os.Stat(asked); err == nil && st.Mode().IsRegular() {
		program, err = filepath.Abs(asked)
		t.Must(err)
		if name = strings.TrimPrefix(filepath.Base(asked), "colod-"); name == "colod" {
			name = "base"
		}
		return program, name
	}
	name = cmp.Or(asked, lab.BaseRelease)
	t.Logf("building %s", name)
	dir := t.TempDir()
	program = filepath.Join(dir, "colod")
	run := func(dir, cure string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("build %s: %s: %v: %s%s", name, args[0], err, strings.TrimSpace(string(out)), cure)
		}
		return strings.TrimSpace(string(out))
	}
	const cure = " (-base takes a revision of this clone, or the path of a program; a shallow clone needs git fetch --unshallow)"
	top := run("", cure, "git", "rev-parse", "--show-toplevel")
	run(top, cure, "git", "archive", "--prefix=tree/", "-o", filepath.Join(dir, "tree.tar"), "--end-of-options", name)
	run(dir, "", "tar", "xf", "tree.tar")
	run(filepath.Join(dir, "tree"), "", "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", program, "./cmd/colod")
	return program, name
}
