package faults

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

const root = "../../.."

// page is a page of the manual that describes safety steps.
type page struct {
	title string
	path  string // below docs
	files []file
}

type file struct {
	path   string
	faults []fault
}

// fault removes or spoils one step.
type fault struct {
	name     string
	test     string // it fails with the fault; DIRECTORY.NAME if it is not of the file's package
	step     string
	old, new string // old is code that occurs once in the file, never a comment or a message
}

// placed is a fault with the path of its file.
type placed struct {
	fault
	path string
}

func groupByPackage() map[string][]placed {
	all := map[string][]placed{}
	for _, p := range pages {
		for _, file := range p.files {
			for _, f := range file.faults {
				dir := path.Dir(file.path)
				if other, name, isElsewhere := strings.Cut(f.test, "."); isElsewhere {
					dir, f.test = other, name
				}
				all[dir] = append(all[dir], placed{f, file.path})
			}
		}
	}
	return all
}

// The table follows the code: each fault can be injected, and its test is one of the first tier.
func TestTableFitsTheCode(t *testing.T) {
	for _, p := range pages {
		if _, err := os.Stat(filepath.Join(root, "docs", p.path)); err != nil {
			t.Errorf("%s: %v", p.title, err)
		}
		for _, file := range p.files {
			injectFaults(t, file.path, file.faults)
		}
	}
	names := map[string]bool{}
	for dir, faults := range groupByPackage() {
		paths, err := filepath.Glob(filepath.Join(root, dir, "*_test.go"))
		must.OK(t, err)
		var tests strings.Builder
		for _, path := range paths {
			text, err := os.ReadFile(path)
			must.OK(t, err)
			tests.Write(text)
		}
		for _, f := range faults {
			if !strings.Contains(tests.String(), "\nfunc "+f.test+"(t *testing.T)") || strings.HasPrefix(f.test, "TestReal") {
				t.Errorf("%s: %s has no test %q in the first tier", f.name, dir, f.test)
			}
			if names[f.name] {
				t.Errorf("two faults are named %s", f.name)
			}
			names[f.name] = true
		}
	}
}
