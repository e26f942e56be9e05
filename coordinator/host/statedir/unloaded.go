package statedir

import (
	"os"
	"path/filepath"
)

// This file leaves a note for the next colod: a secondary's stream has ended before the checkpoint
// was received completely. The secondary has then loaded nothing and is intact, although QEMU looks
// just as it does after a failed load.

// locateUnloaded returns the note's path. dir is QEMU's run directory, which exists for as long as
// that QEMU can run.
func locateUnloaded(dir string) string { return filepath.Join(dir, "unloaded") }

// NoteUnloaded writes the note. If that fails, the secondary counts as damaged after a restart of
// colod.
func NoteUnloaded(dir string) { _ = os.WriteFile(locateUnloaded(dir), nil, 0o600) }

// IsUnloaded reports whether [NoteUnloaded] was called for the present QEMU.
func IsUnloaded(dir string) bool {
	_, err := os.Stat(locateUnloaded(dir))
	return err == nil
}

// ForgetUnloaded removes the note. It must succeed before another QEMU is launched.
func ForgetUnloaded(dir string) error { return os.RemoveAll(locateUnloaded(dir)) }
