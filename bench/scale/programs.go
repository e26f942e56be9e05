package scale

import (
	"cmp"
	"os/exec"
	"path/filepath"
	"strings"

	"colod/bench/internal/release"
	"colod/bench/rig"
	"colod/bench/vmlab"
)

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
	p := programs{current: current, baseName: cmp.Or(asked, release.Default)}
	version, err := exec.CommandContext(t.Context(), current, "version").Output()
	t.Must(err)
	line, _, _ := strings.Cut(string(version), "\n")
	p.version = "`" + line + "`"
	if needsBase {
		p.base, p.baseName = release.Find(t, asked)
	}
	return p
}

// label is a system's name in the report.
func (p programs) label(s system) string {
	return map[system]string{current: "colod", base: p.baseName, qemu: "QEMU", careful: "QEMU-250", native: "unprotected"}[s]
}
