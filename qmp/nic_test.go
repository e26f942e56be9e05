package qmp

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestTunnelsAreNotOffered: the NIC offers no segmentation of tunnels where QEMU knows it, and QEMU
// is told nothing that it does not know.
func TestTunnelsAreNotOffered(t *testing.T) {
	program := func(properties string) string {
		path := filepath.Join(t.TempDir(), "qemu")
		must.OK(t, os.WriteFile(path, []byte("#!/bin/sh\nprintf '"+properties+"'\n"), 0o755))
		return path
	}
	old := program("  host_tso4=<bool> - on/off (default: true)\\n")
	since102 := program("  host_tso4=<bool> - on/off (default: true)\\n  host_tunnel=<bool> - on/off (default: true)\\n")
	for _, c := range []struct {
		name   string
		cfg    QEMUConfig
		offers bool
	}{
		{"an older QEMU", QEMUConfig{Binary: old}, true},
		{"a newer QEMU", QEMUConfig{Binary: since102}, false},
		{"a copy of one that offers them", QEMUConfig{Binary: since102, Tunnels: true}, true},
	} {
		c.cfg.Tap, c.cfg.MAC = "tap0", "52:54:00:12:34:56"
		args := c.cfg.NICArgs()
		n := strings.Count(strings.Join(args, " "), "tunnel")
		qemu := QEMU{reg: registry{Args: args}}
		if qemu.Tunnels() != c.offers || c.offers != (n == 0) || !c.offers && n != 4 {
			t.Errorf("%s: offered %t, want %t: %q", c.name, qemu.Tunnels(), c.offers, args)
		}
	}
}
