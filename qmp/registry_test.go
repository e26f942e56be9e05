package qmp

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

// TestDeadQEMULeavesNoSockets: whatever a socket's name is, and whoever has chosen it.
func TestDeadQEMULeavesNoSockets(t *testing.T) {
	dir, err := os.MkdirTemp("", "colod") // short: sockets live in it
	must.OK(t, err)
	defer os.RemoveAll(dir)
	for _, name := range []string{"m-0123456789abcd", "d-0123456789abcd", "d-0123456789abcdl", socketName(FileQMP, newKey())} {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, name)})
		must.OK(t, err)
		l.SetUnlinkOnClose(false)
		must.OK(t, l.Close())
	}
	must.OK(t, os.WriteFile(filepath.Join(dir, FileLog), nil, 0o600))
	must.OK(t, cleanRunDir(dir))
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != FileLog {
		t.Errorf("left: %v, %v", left, err)
	}
}
