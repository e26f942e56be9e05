package cli

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"colod/internal/test/must"
)

var (
	// shown is what Markdown shows as code: fenced, indented, or in a line.
	shown = regexp.MustCompile("(?ms)^```.*?^```$|^    .*?$|`[^`\n]+`")
	// called is colod where a shell would run it, with its arguments.
	called = regexp.MustCompile("(?m)(?:^|`|\\$ |[|;&(] *|ssh \\S+ )colod((?: +[^\\s|;&>#`)]+)+)")
	// word is a command's name, not an argument such as PAIR or guest1.
	word = regexp.MustCompile(`^[a-z]+$`)
)

// wrongCall says what is wrong with a command line that a text shows, or nothing.
func wrongCall(root *cobra.Command, line string) string {
	cmd, value := root, false // value: this is the value of the flag before it
	for arg := range strings.FieldsSeq(line) {
		if value {
			value = false
			continue
		}
		arg = strings.Trim(arg, "[],.:'\"")
		name, _, _ := strings.Cut(arg, "=")
		switch {
		case arg == "--", cmd.Name() == "help":
			return ""
		case strings.HasPrefix(name, "--"):
			flag := cmd.Flag(strings.TrimPrefix(name, "--"))
			if flag == nil && name != "--help" {
				return cmd.CommandPath() + " has no flag " + name
			}
			value = flag != nil && flag.NoOptDefVal == "" && name == arg
		case cmd.HasSubCommands() && word.MatchString(arg):
			sub, _, err := cmd.Find([]string{arg})
			if err != nil || sub == cmd {
				return cmd.CommandPath() + " has no command " + arg
			}
			cmd = sub
		}
	}
	return ""
}

// TestCommandsOfPages: all commands that pages, playbooks' documentation and help texts show exist,
// with their flags.
func TestCommandsOfPages(t *testing.T) {
	root := (&cli{out: io.Discard, err: io.Discard}).rootCommand()
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	found := 0
	check := func(where, text string) {
		for _, m := range called.FindAllStringSubmatch(text, -1) {
			found++
			if wrong := wrongCall(root, m[1]); wrong != "" {
				t.Errorf("%s: colod%s: %s", where, m[1], wrong)
			}
		}
	}
	page := func(path string) {
		text, err := os.ReadFile(path)
		must.OK(t, err)
		for _, code := range shown.FindAllString(string(text), -1) {
			for line := range strings.Lines(code) {
				check(path, strings.TrimSpace(line))
			}
		}
	}
	page("../../../README.md")
	for _, dir := range []string{"../../../docs", "../../../deploy"} {
		must.OK(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if filepath.Ext(path) == ".md" {
				page(path)
			}
			return err
		}))
	}
	var help func(cmd *cobra.Command)
	help = func(cmd *cobra.Command) {
		for line := range strings.Lines(cmd.Example) {
			check(cmd.CommandPath(), strings.TrimSpace(line))
		}
		for _, sub := range cmd.Commands() {
			help(sub)
		}
	}
	help(root)
	if found < 150 {
		t.Errorf("only %d commands were found", found)
	}
	for line, want := range map[string]string{" pause g --nosuch": "no flag --nosuch", " frobnicate g": "no command frobnicate", " snapshot list VM": "", " status --json": ""} {
		if got := wrongCall(root, line); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("colod%s: %q", line, got)
		}
	}
}
