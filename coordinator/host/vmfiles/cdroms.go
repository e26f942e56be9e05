package vmfiles

import (
	"fmt"
	"path/filepath"
	"strings"
)

// NameOwnCD returns the path of a CD image that belongs to the VM with this first disk, and is
// deleted with it.
func NameOwnCD(firstDisk string, number int) string {
	return fmt.Sprintf("%s-own-cd%d.iso", strings.TrimSuffix(firstDisk, ".qcow2"), number)
}

// IsOwnCD reports whether a path is one of [NameOwnCD], for any VM.
func IsOwnCD(path string) bool {
	matches, _ := filepath.Match("*-own-cd[0-9].iso", filepath.Base(path)) // the pattern is valid
	return matches
}
