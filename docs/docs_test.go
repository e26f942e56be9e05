// Package docs has the tests of the pages beside it.
package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"colod/internal/test/must"
)

// goPackage is one package of the project.
type goPackage struct {
	imports []string // of the project
	command bool     // package main

	startsGoroutine bool
}

// noteGoroutines looks for go statements in one file.
func (p *goPackage) noteGoroutines(f *ast.File) {
	ast.Inspect(f, func(n ast.Node) bool {
		if _, is := n.(*ast.GoStmt); is {
			p.startsGoroutine = true
		}
		return true
	})
}

// packages returns all packages of the project, by path.
func packages(t *testing.T) map[string]*goPackage {
	t.Helper()
	all, err := readPackages()
	must.OK(t, err)
	return all
}

var readPackages = sync.OnceValues(func() (map[string]*goPackage, error) {
	all := map[string]*goPackage{}
	err := filepath.WalkDir("..", func(file string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && (strings.HasPrefix(e.Name(), ".") && e.Name() != ".." || e.Name() == "testdata" || e.Name() == "tools") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, text, parser.SkipObjectResolution|parser.ParseComments)
		if err != nil {
			return err
		}
		name := filepath.ToSlash(strings.TrimPrefix(filepath.Dir(file), "../"))
		p := all[name]
		if p == nil {
			p = &goPackage{}
			all[name] = p
		}
		p.noteGoroutines(f)
		p.command = f.Name.Name == "main"
		for _, i := range f.Imports {
			if name, own := strings.CutPrefix(strings.Trim(i.Path.Value, `"`), "colod/"); own && !slices.Contains(p.imports, name) {
				p.imports = append(p.imports, name)
			}
		}
		return nil
	})
	return all, err
})

var (
	link = regexp.MustCompile(`\]\(([^)#\s]*)(?:#([^)\s]*))?\)`)
	// code is what Markdown shows as it is.
	code = regexp.MustCompile("(?ms)^```.*?^```$|^    .*?$|`[^`\n]*`")
)

// pages are all documents of the project, as paths from here.
func pages(t *testing.T) []string {
	t.Helper()
	found := []string{"../README.md", "../CONTRIBUTING.md", "../SECURITY.md", "../bench/README.md"}
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			found = append(found, path)
		}
		return err
	})
	if err != nil || len(found) < 10 {
		t.Fatal("pages are missing", found, err)
	}
	return found
}

// packaged are what the package and the tarball install of the tree for readers, with the same
// places to each other.
var packaged = regexp.MustCompile(`^(docs|(README|CHANGELOG|CONTRIBUTING|SECURITY)\.md|bench/(README|REPORT)\.md|bench/figures/(plot\.svg|table\.md))(/|$)`)

// TestLinksOfPackage: no link of an installed page leads out of the package.
func TestLinksOfPackage(t *testing.T) {
	for _, page := range pages(t) {
		text, err := os.ReadFile(page)
		must.OK(t, err)
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			if strings.Contains(m[1], "://") || m[1] == "" {
				continue
			}
			if to := filepath.Join("docs", filepath.Dir(page), m[1]); !packaged.MatchString(to) {
				t.Errorf("%s: the package does not have %s", page, to)
			}
		}
	}
}

// anchors are the names by which links reach the headings of a page.
func anchors(text string) map[string]bool {
	all := map[string]bool{}
	for line := range strings.Lines(regexp.MustCompile("(?ms)^```.*?^```$").ReplaceAllString(text, "")) {
		title, ok := strings.CutPrefix(strings.TrimLeft(line, "#"), " ")
		if !ok || !strings.HasPrefix(line, "#") {
			continue
		}
		title = strings.ToLower(strings.TrimSpace(title))
		all[strings.ReplaceAll(regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(title, ""), " ", "-")] = true
	}
	return all
}

// TestLinks: each link of a page to a file of the project, or to a heading, leads to one.
func TestLinks(t *testing.T) {
	for _, page := range pages(t) {
		text, err := os.ReadFile(page)
		must.OK(t, err)
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			to := page
			if m[1] != "" {
				to = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s: link to %s: %v", page, m[1], err)
				continue
			}
			if m[2] == "" {
				continue
			}
			if there, err := os.ReadFile(to); err != nil || !anchors(string(there))[m[2]] {
				t.Errorf("%s: %s has no heading %q: %v", page, to, m[2], err)
			}
		}
	}
}
