package docs

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/transcript"
)

// maxWords bounds each written page, counted as wc does. A page that outgrows its limit should
// leave things to --help, to the generated reference or to the comment of a package.
var maxWords = map[string]int{
	"../README.md":       1100,
	"backups.md":         1450,
	"divergences.md":     1300,
	"existing-vms.md":    1600,
	"getting-started.md": 840,
	"hosts.md":           1600,
	"install.md":         2600,
	"limits.md":          1200,
	"monitoring.md":      1250,
	"operations.md":      1800,
	"sizing.md":          1800,
	"troubleshooting.md": 2600,

	"../CONTRIBUTING.md":  550,
	"decisions/README.md": 2300,
	"dev/arbitration.md":  2550,
	"dev/architecture.md": 2650,
	"dev/benchmarks.md":   1350,
	"dev/disks.md":        650,
	"dev/formats.md":      1250,
	"dev/identity.md":     1000,
	"dev/kvm.md":          400,
	"dev/model/README.md": 500,
	"dev/resync.md":       700,
	"dev/testing.md":      1450,
}

// readFiles returns the texts of the files that match the patterns, by path.
func readFiles(t *testing.T, patterns ...string) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			must.OK(t, err)
			texts[path] = string(text)
		}
	}
	return texts
}

func TestPagesAreShort(t *testing.T) {
	texts := readFiles(t, "../README.md", "*.md", "../CONTRIBUTING.md", "decisions/*.md", "dev/*.md", "dev/model/*.md")
	for page, text := range texts {
		limit, hasLimit := maxWords[page]
		if words := len(strings.Fields(text)); !hasLimit {
			t.Errorf("%s has no limit in maxWords", page)
		} else if words > limit {
			t.Errorf("%s has %d words, want at most %d", page, words, limit)
		}
	}
	for page := range maxWords {
		if _, exists := texts[page]; !exists {
			t.Errorf("maxWords has a limit for %s, which does not exist", page)
		}
	}
}

var (
	// typesRecipe matches the ways in which a script or a Go test takes a recipe, outside of
	// comments.
	typesRecipe = regexp.MustCompile(`(?m)^[^#\n]*?(?:\btyped (?:[a-z]|here|"\S+") |\brecipe(?:\.sh)? |ReadRecipe\([^,]+, ")([a-z][a-z-]*)`)
	// commandLine matches a line that begins like a command.
	commandLine = regexp.MustCompile(`(?m)^\s*(\$|sudo|colod|colod-witness|make|ssh|scp|apt|apt-get|systemctl|virsh|qm|qemu-img|ansible-\w+|curl|ip) `)
)

// findUntested returns what is wrong with the code blocks of the pages, given the texts of the
// tests.
func findUntested(pages, tests map[string]string) (problems []string) {
	typed := map[string]string{}
	for path, text := range tests {
		for _, m := range typesRecipe.FindAllStringSubmatch(text, -1) {
			typed[m[1]] = path
		}
	}
	seen := map[string]bool{}
	for path, text := range pages {
		for _, code := range transcript.FindCode(text) {
			problem := ""
			switch code.Language {
			case "console": // TestTranscripts in cmd/internal/cli runs it, or fails
			case "sh":
				if seen[code.Name] {
					problem = "another recipe has this name"
				} else if typed[code.Name] == "" {
					problem = "no test types this recipe"
				}
				seen[code.Name] = true
			case "yaml", "ini", "text":
				if commandLine.MatchString(code.Text) {
					problem = "commands need the fence sh NAME, or console"
				}
			default:
				problem = "a block needs a fence with sh NAME, console, yaml, ini or text"
			}
			if problem != "" {
				problems = append(problems, fmt.Sprintf("%s:%d: %s", path, code.Line, problem))
			}
		}
	}
	for name, path := range typed {
		if !seen[name] {
			problems = append(problems, fmt.Sprintf("%s: the manual has no recipe %s", path, name))
		}
	}
	slices.Sort(problems)
	return problems
}

// TestEveryBlockIsTyped: a test runs each block of commands in the manual. A script counts only if
// the Makefile or deploy/check.sh runs it.
func TestEveryBlockIsTyped(t *testing.T) {
	tests := readFiles(t, "../deploy/check.sh", "../cmd/internal/test/e2e/*_test.go")
	maps.Copy(tests, readFiles(t, "../deploy/test/*.sh")) // TestUnitsRunEverything shows that they are run
	for path, text := range tests {
		if strings.HasSuffix(path, ".go") && !strings.Contains(text, "ReadRecipe") {
			delete(tests, path)
		}
	}
	delete(tests, "../deploy/test/recipe.sh")
	for _, problem := range findUntested(readFiles(t, "../README.md", "*.md", "reference/*.md"), tests) {
		t.Error(problem)
	}
}

func TestFindUntested(t *testing.T) {
	const recipe = "```sh stop\ncolod stop web1\n```\n"
	for _, tt := range []struct{ page, test, want string }{
		{recipe, "typed a stop", ""},
		{recipe, `ANSWER=web1 typed "$n" stop 's/a/b/'`, ""},
		{recipe, `transcript.ReadRecipe(page, "stop")`, ""},
		{recipe, "", "page:1: no test types"},
		{recipe, "# typed a stop", "page:1: no test types"},
		{recipe + recipe, "typed a stop", "page:4: another recipe"},
		{"```sh\ncolod stop\n```\n", "", "page:1: no test types"},
		{"Run:\n\n    colod stop\n", "", "page:3: a block needs"},
		{"1. Run:\n\n   ```bash\n   colod stop\n   ```\n", "", "page:3: a block needs"},
		{"```text\ncolod stop\n```\n", "", "page:1: commands need"},
		{"```yaml\nvm:\n\n    memory: 1G\n```\n", "", ""},
		{"", "typed a gone", "test: the manual has no recipe gone"},
	} {
		got := strings.Join(findUntested(map[string]string{"page": tt.page}, map[string]string{"test": tt.test}), "\n")
		if !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%q with %q: %q, want %q", tt.page, tt.test, got, tt.want)
		}
	}
}
