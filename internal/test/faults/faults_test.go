package faults

import (
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

const root = "../../.."

var update = flag.Bool("update", false, "write the list in docs/dev/faults.md")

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
	test     string // of the file's package; it fails with the fault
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
				all[path.Dir(file.path)] = append(all[path.Dir(file.path)], placed{f, file.path})
			}
		}
	}
	return all
}

// The table follows the code: each fault can be injected, and its test is one of the first tier.
func TestTableFitsTheCode(t *testing.T) {
	for _, p := range pages {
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

func TestPageListsTheFaults(t *testing.T) {
	const marker = "<!-- The rest is generated: go test ./internal/test/faults -update -->\n"
	name := filepath.Join(root, "docs/dev/faults.md")
	have, err := os.ReadFile(name)
	must.OK(t, err)
	head, _, _ := strings.Cut(string(have), marker)
	want := []byte(head + marker)
	for _, p := range pages {
		link, err := filepath.Rel("dev", p.path)
		must.OK(t, err)
		want = fmt.Appendf(want, "\n## %s\n\nSee [%s](%s).\n\n| step | fault | in | found by |\n|---|---|---|---|\n", p.title, path.Base(link), link)
		for _, file := range p.files {
			for _, f := range file.faults {
				want = fmt.Appendf(want, "| %s | %s | `%s` | `%s` |\n", f.step, f.name, file.path, f.test)
			}
		}
	}
	if *update {
		must.OK(t, os.WriteFile(name, want, 0o644))
	} else if string(have) != string(want) {
		t.Error("docs/dev/faults.md is outdated: run go test ./internal/test/faults -update")
	}
}
