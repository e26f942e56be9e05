package cli

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"colod/internal/test/must"
)

var (
	// shellComment is a line that is a comment, or a comment at the end of a line.
	shellComment = regexp.MustCompile(`(?m)(^|[ \t])#( .*)?$`)
	// namedBlock is a recipe of the manual: its name, and its commands.
	namedBlock = regexp.MustCompile("(?ms)^```sh (\\S+)\n(.*?)^```$")
)

// typedLines returns the commands of the manual's recipes that the scripts type.
func typedLines(t *testing.T, scripts string) []string {
	pages, err := filepath.Glob("../../../docs/*.md")
	must.OK(t, err)
	var lines []string
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must.OK(t, err)
		for _, m := range namedBlock.FindAllStringSubmatch(string(text), -1) {
			if regexp.MustCompile(`\btyped \S+ ` + regexp.QuoteMeta(m[1]) + `\s`).MatchString(scripts) {
				lines = append(lines, strings.Split(m[2], "\n")...)
			}
		}
	}
	return lines
}

// TestExamplesAreRun: each example of --help is a quoted argument in a script of deploy/test, or a
// line of a recipe that such a script types.
func TestExamplesAreRun(t *testing.T) {
	paths, err := filepath.Glob("../../../deploy/test/*.sh")
	must.OK(t, err)
	var scripts string
	for _, path := range paths {
		text, err := os.ReadFile(path)
		must.OK(t, err)
		scripts += shellComment.ReplaceAllString(string(text), "")
	}
	typed, found := typedLines(t, scripts), 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for line := range strings.Lines(shellComment.ReplaceAllString(cmd.Example, "")) {
			if line = strings.TrimSpace(line); line == "" {
				continue
			}
			found++
			if !slices.Contains(typed, line) && !strings.Contains(scripts, "'"+line+"'") && !strings.Contains(scripts, `"`+line+`"`) {
				t.Errorf("no test runs this example of %s; add it to deploy/test/examples.sh:\n%s", cmd.CommandPath(), line)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit((&cli{out: io.Discard, err: io.Discard}).rootCommand())
	if found < 100 {
		t.Errorf("only %d examples were found", found)
	}
}
