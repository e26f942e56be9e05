// Package toolpath finds the programs of labs and tests that are in no usual PATH.
package toolpath

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Unpacked is where tools/setup.sh unpacks the packages of servers, with a directory for each.
const Unpacked = "/var/cache/colod-tools"

// Complete adds the directories of root's programs and of the unpacked ones to the end of PATH.
func Complete() {
	dirs := filepath.SplitList(os.Getenv("PATH"))
	for _, dir := range []string{"/usr/local/sbin", "/usr/sbin", "/sbin", Unpacked + "/bin"} {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	os.Setenv("PATH", strings.Join(dirs, ":"))
}
