// Package unloaded tells the next colod that a secondary's stream has ended before the checkpoint was
// received. Its guest is then whole, although QEMU looks just as after a load that has failed.
package unloaded

import (
	"os"
	"path/filepath"
)

// locateNote takes the directory of the VM's sockets, which lives as long as its QEMU can.
func locateNote(dir string) string { return filepath.Join(dir, "unloaded") }

// Note may fail, and the secondary then counts as damaged after a restart of colod.
func Note(dir string) { _ = os.WriteFile(locateNote(dir), nil, 0o600) }

// IsNoted reports whether [Note] was called for the present QEMU.
func IsNoted(dir string) bool {
	_, err := os.Stat(locateNote(dir))
	return err == nil
}

// Forget has to succeed before another QEMU is launched.
func Forget(dir string) error { return os.RemoveAll(locateNote(dir)) }
