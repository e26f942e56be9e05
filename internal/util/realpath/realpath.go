// Package realpath finds out where a path leads, also if there is no file yet.
package realpath

import (
	"os"
	"path/filepath"
	"strings"
)

// maxLinks is the number of links after which Linux gives up.
const maxLinks = 40

// Resolve returns the path of the file that an absolute path opens or creates.
func Resolve(path string) string {
	real, _ := Trace(path)
	return real
}

// Trace is Resolve, and also returns the links on the way. Without one of them the path would lead
// elsewhere.
func Trace(path string) (real string, links []string) {
	real = "/"
	for rest := path; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		next := filepath.Join(real, name) // real has no links, so .. is its parent
		target, err := os.Readlink(next)
		if err != nil || len(links) == maxLinks {
			real = next
			continue
		}
		if links = append(links, next); filepath.IsAbs(target) {
			real = "/"
		}
		rest = target + "/" + rest
	}
	return real, links
}

// IsWithin reports whether a clean path is dir, or below it. Nothing is within "".
func IsWithin(path, dir string) bool {
	return dir != "" && (dir == "/" || strings.HasPrefix(path+"/", dir+"/"))
}
