package docs

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// makeOutputs has what runMake has returned, by its arguments.
var makeOutputs = map[string]string{}

// runMake returns the output of make at the top of the checkout.
func runMake(t *testing.T, args ...string) string {
	t.Helper()
	need.Time(t)
	need.Programs(t, "make")
	if out, ok := makeOutputs[strings.Join(args, " ")]; ok {
		return out
	}
	cmd := exec.Command("make", append([]string{"-C", "..", "--no-print-directory", "GO=go", "VERSION=0"}, args...)...)
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	makeOutputs[strings.Join(args, " ")] = string(out)
	return string(out)
}

// readMakefiles returns the text of the Makefile and of the files that it includes.
func readMakefiles(t *testing.T) string {
	t.Helper()
	return strings.Join(slices.Collect(maps.Values(readFiles(t, "../Makefile", "../tools/*.mk"))), "\n")
}

// hasRule reports whether a rule names the target. A line that only sets a variable for it is no
// rule.
func hasRule(makefile, target string) bool {
	return regexp.MustCompile(`(?m)^([\w/-]+ )*` + regexp.QuoteMeta(target) + `( [\w/-]+)*:([^=\n]*$|[^=\n]*## )`).MatchString(makefile)
}

// otherCuts are the targets that run only tests which a unit runs under another name.
var otherCuts = []string{"test", "check", "test-due", "test-full", "test-short", "test-groups", "test-lab", "test-faults", "test-disks", "test-guests", "test-vm", "test-boot", "test-playbooks", "test-kvm-quick", "test-long"}

// listUnits returns the targets that make test-full runs.
func listUnits(t *testing.T) (units []string) {
	t.Helper()
	for line := range strings.Lines(runMake(t, "list-units")) {
		units = append(units, strings.Fields(line)[0])
	}
	return units
}

// TestUnitsRunEverything: make test-full runs each group of tests, and each script that is no tool.
func TestUnitsRunEverything(t *testing.T) {
	units := listUnits(t)
	files := readFiles(t, "../deploy/check.sh")
	for _, m := range regexp.MustCompile(`(?m)^((?:test|check)[\w-]*):`).FindAllStringSubmatch(readMakefiles(t), -1) {
		if slices.Contains(units, m[1]) || slices.Contains(otherCuts, m[1]) {
			continue
		}
		parts := regexp.MustCompile(`'make (\S+)'`).FindAllStringSubmatch(runMake(t, "-n", m[1]), -1)
		if len(parts) == 0 || slices.ContainsFunc(parts, func(part []string) bool { return !slices.Contains(units, part[1]) }) {
			t.Errorf("make test-full does not run all of make %s", m[1])
		}
	}

	commands := runMake(t, append([]string{"-n"}, units...)...)
	commands += strings.Join(regexp.MustCompile(`(?m)^check.*$`).FindAllString(files["../deploy/check.sh"], -1), "\n")
	commands = strings.ReplaceAll(commands, " ../test/", " deploy/test/")
	scripts, sources := 0, ""
	for _, text := range readFiles(t, "../deploy/*/*.sh") {
		sources += strings.Join(regexp.MustCompile(`(?m)(^|\s)(source|\.) .*\.sh`).FindAllString(text, -1), "\n")
	}
	must.OK(t, filepath.WalkDir("../deploy", func(path string, e fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".sh" {
			return err
		}
		text, err := os.ReadFile(path)
		name := strings.TrimPrefix(path, "../")
		isSourced := strings.Contains(sources, "/"+e.Name())
		isBuild := name == "deploy/witness.sh" || name == "deploy/release.sh" || e.Name() == "build.sh"
		if isSourced || isBuild || strings.Contains(string(text), "\n# This is a tool, not a test.\n") {
			return err
		}
		scripts++
		if !strings.Contains(commands, name) {
			t.Errorf("make test-full does not run %s; is it executable?", name)
		}
		return err
	}))
	if scripts < 30 {
		t.Errorf("only %d scripts were found", scripts)
	}
}

// goTest is a command "go test" of the Makefile.
type goTest struct {
	dirs      []string // of its packages
	tag       string
	run, skip *regexp.Regexp // nil: not given
}

// parseGoTests finds those commands in the output of make -n.
func parseGoTests(commands string) []goTest {
	var all []goTest
	for _, m := range regexp.MustCompile(`(?m)\bgo (?:-C (\S+) )?test (.*)$`).FindAllStringSubmatch(commands, -1) {
		var c goTest
		words := strings.Fields(strings.ReplaceAll(m[2], "'", ""))
		for i, word := range words {
			switch {
			case word == "-run":
				c.run = regexp.MustCompile(words[i+1])
			case word == "-skip":
				c.skip = regexp.MustCompile(words[i+1])
			case word == "-tags":
				c.tag = words[i+1]
			case strings.HasPrefix(word, "."):
				c.dirs = append(c.dirs, filepath.Join(m[1], word))
			}
		}
		all = append(all, c)
	}
	return all
}

// runsTest reports whether the command runs the whole of a test, whose file needs that build tag.
func (c goTest) runsTest(dir, tag, name string) bool {
	return slices.Contains(c.dirs, dir) && (tag == "" || tag == c.tag) &&
		(c.run == nil || c.run.MatchString(name)) && (c.skip == nil || !c.skip.MatchString(name))
}

// TestUnitsRunEachGoTest: no pattern, list of packages or build tag keeps a test from all groups.
func TestUnitsRunEachGoTest(t *testing.T) {
	commands := parseGoTests(runMake(t, append([]string{"-n"}, listUnits(t)...)...))
	function, constraint := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(\w+ \*testing\.[TF]\)`), regexp.MustCompile(`(?m)^//go:build (\w+)$`)
	tests := 0
	must.OK(t, fs.WalkDir(os.DirFS(".."), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && path != "." && e.IsDir() && (e.Name() == "testdata" || strings.HasPrefix(e.Name(), ".")) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(filepath.Join("..", path))
		tag := ""
		if m := constraint.FindSubmatch(text); m != nil && string(m[1]) != runtime.GOOS && string(m[1]) != runtime.GOARCH {
			tag = string(m[1])
		}
		for _, m := range function.FindAllSubmatch(text, -1) {
			tests++
			if !slices.ContainsFunc(commands, func(c goTest) bool { return c.runsTest(filepath.Dir(path), tag, string(m[1])) }) {
				t.Errorf("make test-full does not run %s of %s", m[1], path)
			}
		}
		return err
	}))
	if tests < 1000 {
		t.Errorf("only %d tests were found", tests)
	}
}

// TestRaceDetectorSeesEachGoroutine checks the Makefile's search against the syntax of the code.
func TestRaceDetectorSeesEachGoroutine(t *testing.T) {
	raced := strings.Fields(runMake(t, "-n", "race"))
	for name, p := range packages(t) {
		if p.startsGoroutine && !slices.Contains(raced, "./"+name) && name != "cmd/colod-witness" && !p.command {
			t.Errorf("make race does not test %s, which starts a goroutine", name)
		}
	}
}
