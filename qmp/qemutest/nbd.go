package qemutest

import (
	"os/exec"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/nbd"
)

// This file serves an image with qemu-nbd, for tests that need QEMU's NBD server and no VM.

// ServeNBD exports an image under a name on the unix socket sock, until the test ends. args are
// qemu-nbd's arguments for the image.
func ServeNBD(t *testing.T, sock, export string, args ...string) {
	t.Helper()
	need.Programs(t, "qemu-nbd")
	cmd := exec.CommandContext(t.Context(), "qemu-nbd", append([]string{"-t", "-e", "4", "-k", sock, "-x", export}, args...)...)
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	must.Come(t, "the NBD server", func() bool {
		c, err := nbd.Dial(t.Context(), sock, export)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}
