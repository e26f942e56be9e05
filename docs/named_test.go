package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"colod/internal/test/must"
)

var (
	// named are files and directories of the source tree as pages name them.
	named = regexp.MustCompile("`((?:bench|cmd|compare|coordinator|deploy|docs|internal|netfilter|proxy|qmp|tools)/[\\w./-]+)`")
	// target is a target of the Makefile, at the beginning of code.
	target = regexp.MustCompile("(?m)(?:`|^    )make ([a-z][\\w-]*)")
	// installed is a file of the package's documentation.
	installed = regexp.MustCompile(`/usr/share/doc/colod/examples/([\w.-]+)`)
)

// TestNamedFiles: what pages name of the source tree, of the Makefile and of the package's examples
// is there.
func TestNamedFiles(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		must.OK(t, err)
		return string(text)
	}
	makefile, packaged := readMakefiles(t), read("../deploy/deb/build.sh")
	ignored := read("../.gitignore")
	found := 0
	for _, page := range pages(t) {
		text := read(page)
		for _, m := range named.FindAllStringSubmatch(text, -1) {
			found++
			if strings.Contains(ignored, "/"+m[1]+"\n") || strings.Contains(m[1], "NAME") {
				continue // made by a command, or any of several
			}
			if _, err := os.Stat(filepath.Join("..", m[1])); err != nil {
				t.Errorf("%s names %s: %v", page, m[1], err)
			}
		}
		for _, m := range target.FindAllStringSubmatch(text, -1) {
			found++
			if !hasRule(makefile, m[1]) {
				t.Errorf("%s names make %s, which the Makefile does not have", page, m[1])
			}
		}
		for _, m := range installed.FindAllStringSubmatch(text, -1) {
			found++
			if !strings.Contains(packaged, m[1]) {
				t.Errorf("%s names the example %s, which the package does not have", page, m[1])
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d names were found", found)
	}
}
