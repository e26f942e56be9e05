package config

import (
	"flag"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write docs/reference/config.md")

// TestReference keeps docs/reference/config.md equal to the code.
func TestReference(t *testing.T) {
	const path = "../../docs/reference/config.md"
	if *update {
		must.OK(t, os.WriteFile(path, []byte(Reference()), 0o644))
	}
	have, err := os.ReadFile(path)
	must.OK(t, err)
	if d := cmp.Diff(Reference(), string(have)); d != "" {
		t.Errorf("docs/reference/config.md is not what the code says; run go test ./coordinator/config -run TestReference -update (-code +file):\n%s", d)
	}
}
