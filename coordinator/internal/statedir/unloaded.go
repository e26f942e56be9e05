package statedir

import (
	"os"
	"path/filepath"
)

// This file tells the next colod that a secondary's stream has ended before the checkpoint was
// received. Its guest is then whole, although QEMU looks just as after a load that has failed.

// locateNote takes the directory of the VM's sockets, which lives as long as its QEMU can.
func locateNote(dir string) string { return filepath.Join(dir, "unloaded") }

// NoteUnloaded may fail, and the secondary then counts as damaged after a restart of colod.
func NoteUnloaded(dir string) { _ = os.WriteFile(locateNote(dir), nil, 0o600) }

// IsUnloaded reports whether [NoteUnloaded] was called for the present QEMU.
func IsUnloaded(dir string) bool {
	_, err := os.Stat(locateNote(dir))
	return err == nil
}

// ForgetUnloaded has to succeed before another QEMU is launched.
func ForgetUnloaded(dir string) error { return os.RemoveAll(locateNote(dir)) }
