package wizard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestUndoAdvice: a host that the site no longer admits cannot run colod host remove.
func TestUndoAdvice(t *testing.T) {
	for _, c := range []struct {
		hasEntry, runs, isShutOut bool
		want                      string
	}{
		{false, false, false, ""},
		{true, false, false, "colod host remove a"},
		{false, true, false, "colod host remove a"},
		{true, false, true, ""},
		{true, true, true, "reboot"},
		{false, true, true, "reboot"},
	} {
		cfg := &config.Config{Node: "a", RunDir: t.TempDir()}
		if c.hasEntry {
			cfg.Pairs = []config.Pair{{Name: "g"}}
		}
		if dir := filepath.Join(cfg.RunDir, "vm", "g"); c.runs {
			must.OK(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "vm.json"), nil, 0o600)))
		}
		err := checkUnneeded(cfg, func() bool { return c.isShutOut })
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
