package docs

import (
	"io/fs"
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

// otherCuts are the targets that run only tests which the release runs under another name.
var otherCuts = []string{"test", "check", "test-due", "test-full", "test-lab", "test-faults", "test-disks", "test-guests", "test-vm", "test-boot", "test-playbooks", "test-kvm-quick", "test-long"}

// listReleaseStages returns the targets that make release runs.
func listReleaseStages(t *testing.T) (stages []string) {
	t.Helper()
	for line := range strings.Lines(runMake(t, "list-units")) {
		stages = append(stages, strings.Fields(line)[0])
	}
	return stages
}

// TestReleaseRunsEverything: make release runs each group of tests, and each script that is no tool.
func TestReleaseRunsEverything(t *testing.T) {
	stages := listReleaseStages(t)
	files := readFiles(t, "../Makefile", "../deploy/check.sh")
	for _, m := range regexp.MustCompile(`(?m)^((?:test|check)[\w-]*):`).FindAllStringSubmatch(files["../Makefile"], -1) {
		if slices.Contains(stages, m[1]) || slices.Contains(otherCuts, m[1]) {
			continue
		}
		parts := regexp.MustCompile(`'make (\S+)'`).FindAllStringSubmatch(runMake(t, "-n", m[1]), -1)
		if len(parts) == 0 || slices.ContainsFunc(parts, func(part []string) bool { return !slices.Contains(stages, part[1]) }) {
			t.Errorf("make release does not run all of make %s", m[1])
		}
	}

	commands := runMake(t, append([]string{"-n"}, stages...)...)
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
			t.Errorf("make release does not run %s; is it executable?", name)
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

// TestReleaseRunsEachGoTest: no pattern, list of packages or build tag keeps a test from all groups.
func TestReleaseRunsEachGoTest(t *testing.T) {
	commands := parseGoTests(runMake(t, append([]string{"-n"}, listReleaseStages(t)...)...))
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
				t.Errorf("make release does not run %s of %s", m[1], path)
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

// TestUnitsKnowTheirPages: a unit that runs an end-to-end test which leads to the path of a page is
// repeated when pages change.
func TestUnitsKnowTheirPages(t *testing.T) {
	declarations := map[string]string{}
	declaration := regexp.MustCompile(`(?m)^(?:func (?:\(.*?\) )?|const |var )(\w+)(.*(?:\n+[\t}].*)*)`)
	for _, text := range readFiles(t, "../cmd/internal/test/e2e/*.go") {
		for _, m := range declaration.FindAllStringSubmatch(regexp.MustCompile(`// .*`).ReplaceAllString(text, ""), -1) {
			declarations[m[1]] += m[2]
		}
	}
	readers := []string{`"[./]*docs[/"]`, `\.md"`}
	for i := 0; i < len(readers); i++ {
		mention := regexp.MustCompile(readers[i])
		for name, text := range declarations {
			if mention.MatchString(text) {
				readers = append(readers, `\b`+name+`\b`)
				delete(declarations, name)
			}
		}
	}
	if !slices.Contains(readers, `\bTestOrdinaryVM\b`) {
		t.Fatalf("the readers of pages are only %v", readers)
	}
	for line := range strings.Lines(runMake(t, "list-units")) {
		if traits := strings.Fields(line); slices.Contains(traits, "e2e") && !slices.Contains(traits, "pages") {
			for _, c := range parseGoTests(runMake(t, "-n", traits[0])) {
				for _, reader := range readers {
					if name := strings.ReplaceAll(reader, `\b`, ""); c.runsTest("cmd/internal/test/e2e", "", name) {
						t.Errorf("%s reads a page: add it to E2E_PAGES in the Makefile", name)
					}
				}
			}
		}
	}
}

// TestUnitsKnowTheirScripts: a script that some units claim is run by no other unit, which would keep
// its pass after a change of it.
func TestUnitsKnowTheirScripts(t *testing.T) {
	list := runMake(t, "list-units")
	claims := regexp.MustCompile(`deploy/test/(\S+)`).FindAllStringSubmatch(list, -1)
	scripts := readFiles(t, "../deploy/*/*.sh")
	for line := range strings.Lines(list) {
		traits := strings.Fields(line)
		if slices.Contains(traits, "scripts") || slices.Contains(traits, "e2e") {
			continue
		}
		commands := runMake(t, "-n", "RACED=", traits[0])
		if _, inRoot, ok := strings.Cut(commands, "make qemu-11 "); ok {
			commands += runMake(t, "-n", strings.TrimSpace(inRoot))
		}
		for _, path := range regexp.MustCompile(`deploy/\S+\.sh`).FindAllString(commands, -1) {
			commands += regexp.MustCompile(`(?m)^\s*#.*`).ReplaceAllString(scripts["../"+path], "")
		}
		commands = strings.NewReplacer("HOSTS_KVM=", "test/kvm", "$here/", "test/").Replace(commands)
		for _, claim := range claims {
			if strings.Contains(commands, "test/"+claim[1]) && !slices.ContainsFunc(traits, func(own string) bool { return strings.HasPrefix(claim[0], own) }) {
				t.Fatalf("%s runs %s: add that to its line of list-units in the Makefile", traits[0], claim[0])
			}
		}
	}
}
