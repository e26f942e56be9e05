package scale

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"colod/bench/rig"
	"colod/bench/vmlab"
)

// programs are the two builds of colod that a benchmark compares: current is this tree, and base is
// an earlier release. The program inside the lab's VM is always the current build.
type programs struct {
	current, base string // paths
	baseName      string
	version       string // of the current one
}

// findPrograms builds what is not there. asked is a revision, or the path of a built program.
func findPrograms(t *rig.TB, asked string, needsBase bool) programs {
	current, err := filepath.Abs(vmlab.Program(t))
	t.Must(err)
	p := programs{current: current}
	version, err := exec.CommandContext(t.Context(), current, "version").Output()
	t.Must(err)
	line, _, _ := strings.Cut(string(version), "\n")
	p.version = "`" + line + "`"
	if needsBase {
		p.base, p.baseName = rig.FindRelease(t, asked)
	}
	return p
}

// computeDigest identifies both builds, also if they have changes that no revision has.
func (p programs) computeDigest(t *rig.TB) string {
	digest := sha256.New()
	for _, path := range []string{p.current, p.base} {
		if path != "" {
			program, err := os.ReadFile(path)
			t.Must(err)
			digest.Write(program)
		}
	}
	return hex.EncodeToString(digest.Sum(nil)[:8])
}

// labels are the systems' names in the report.
var labels = map[system]string{current: "colod", base: "base", qemu: "QEMU", careful: "QEMU-250", native: "unprotected"}
