package scale

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"colod/bench/rig"
	"colod/bench/vmlab"
)

// defaultBase is the release that the report compares with.
const defaultBase = "8913c78b"

// programs are the two builds of colod. The guest always runs the current one.
type programs struct {
	current, base string // paths
	baseName      string
	version       string // of the current one
}

// findPrograms builds what is not there. asked is a revision, or the path of a built program.
func findPrograms(t *rig.TB, asked string, needsBase bool) programs {
	current, err := filepath.Abs(vmlab.Program(t))
	t.Must(err)
	p := programs{current: current, baseName: cmp.Or(asked, defaultBase)}
	version, err := exec.CommandContext(t.Context(), current, "version").Output()
	t.Must(err)
	line, _, _ := strings.Cut(string(version), "\n")
	p.version = "`" + line + "`"
	if !needsBase {
		return p
	}
	if st, err := os.Stat(asked); err == nil && st.Mode().IsRegular() {
		p.base, err = filepath.Abs(asked)
		t.Must(err)
		p.baseName = strings.TrimPrefix(filepath.Base(asked), "colod-")
		if p.baseName == "colod" {
			p.baseName = string(base)
		}
		return p
	}
	t.Logf("building %s", p.baseName)
	dir := t.TempDir()
	p.base = filepath.Join(dir, "colod")
	run := func(dir, cure string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("build %s: %s: %v: %s%s", p.baseName, args[0], err, strings.TrimSpace(string(out)), cure)
		}
		return strings.TrimSpace(string(out))
	}
	const cure = " (-base takes a revision of this clone, or the path of a program; a shallow clone needs git fetch --unshallow)"
	top := run("", cure, "git", "rev-parse", "--show-toplevel")
	run(top, cure, "git", "archive", "--prefix=tree/", "-o", filepath.Join(dir, "tree.tar"), "--end-of-options", p.baseName)
	run(dir, "", "tar", "xf", "tree.tar")
	run(filepath.Join(dir, "tree"), "", "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", p.base, "./cmd/colod")
	return p
}

// label is a system's name in the report.
func (p programs) label(s system) string {
	return map[system]string{current: "colod", base: p.baseName, qemu: "QEMU", native: "unprotected"}[s]
}
