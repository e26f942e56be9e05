package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// JSON and keys say guest, pair, node, speaker, standby and arbiter. People read VM, host, primary,
// secondary and witness.
var (
	oldTerm = regexp.MustCompile(`(?i)\b(guest|pair|node|speaker|standby|arbiter)s?\b`)

	// notProse matches names that programs read, and terms of other fields.
	notProse = regexp.MustCompile(strings.Join([]string{
		`(?i:guest (agent|operating system))|veth pair|block node|key pair`,
		`colod (cert node|nodes)|(arbiter|pairs) section|keys? (node|nodes|pairs|arbiter)\b`,
		"[\"`'][\\w.-]+[\"`']",                      // a quoted name
		`\{\{.*?\}\}|\{\w+\}`,                       // a placeholder
		`--[\w-]+|\b[A-Z]{4,}\b`,                    // a flag, or its argument
		`[\w%\]]*([-_./=\[][\w%{<\[\]]+)+=?`,        // a key, a path or a file
		`\w+=|\w+: \{|(?m:^[\s#-]*\w+:( [\[{%]|$))`, // a field, or a line of YAML
	}, "|"))
)

// keptTerms are texts that keep an old term, by file or directory. An empty text stands for all.
var keptTerms = []struct{ path, text, why string }{
	{"compare/", "the secondary's node", "reports store it"},
	{"coordinator/driver/supervise/part.go", "tell the pair", "it is a value in JSON and in the log"},
	{"coordinator/server/operations.go", "forget node", "it is a value in the JSON of the audit log"},
	{"coordinator/host/machine/fingerprint.go", "colod guest 1", "it is hashed"},
	{"coordinator/pair/internal/ownership/reason.go", "the guest is to go on", "the witness stores it"},
	{"cmd/internal/admin/hypervisor/hypervisor.go", "a VM whose guest colod runs", "colod knows its hook by the content"},
	{"qmp/disk/errors.go", "Failed to find node", "QEMU sends it"},
	{"coordinator/host/preflight/qemu.go", "guest memory", "QEMU sends it"},
	{"cmd/internal/admin/cloudinit/yaml.go", "!!pairs", "a tag of YAML"},
	{"coordinator/driver/storage/size.go", "of the running guest was enlarged", "released scripts look for it"},
	{"cmd/internal/admin/doctor/reboot.go", "shuts down guest", "released scripts look for it"},
	{"cmd/internal/cli/hook.go", "colod runs its guest as", "released scripts look for it"},
	{"cmd/internal/cli/hints.go", "hosts node nodes nodeinfo", "these are words that people may type"},
	{"cmd/internal/cli/trial.go", "  colod trial", "guest is the name of a directory in the examples"},
	{"deploy/lab/own.go", ", guest %s, ", "released scripts look for it"},
	{"coordinator/health/metrics/families.go", "a supervised part failed, by its kind", "it lists the values of a label"},
	{"coordinator/health/alerts/table.go", "hostname, node", "it is a list of labels"},
	{"coordinator/health/alerts/table.go", `up{job="colod"}`, "it is PromQL"},
	{"coordinator/health/alerts/table.go", "colod_pair_speaker", "it is PromQL"},
	{"deploy/lab/workload/image/etc.go", "", "these are files inside the lab's VM, whose name is guest"},
	{"deploy/lab/workload/image/keys.go", "colod lab guest", "it is the comment of a key"},
	{"deploy/lab/vm.go", "# Node {{.Node}}", "it is a configuration file"},
	{"deploy/lab/schedule.go", "", "only developers run campaigns"},
	{"deploy/lab/torture", "", "only developers run campaigns"},
}

// notInstalled matches the directories whose texts no administrator reads.
var notInstalled = regexp.MustCompile(`^(bench|docs|tools|internal/test|coordinator/sim|deploy/lab/workload/guest|\..+)$|test(data)?$`)

// TestTermsOfProgram: help, output, errors and log say VM, host and witness.
func TestTermsOfProgram(t *testing.T) {
	used := make([]bool, len(keptTerms))
	isKept := func(path, text string) bool {
		for i, k := range keptTerms {
			if strings.HasPrefix(path, k.path) && strings.Contains(text, k.text) {
				used[i] = true
				return true
			}
		}
		return false
	}
	must.OK(t, filepath.WalkDir("..", func(file string, e fs.DirEntry, err error) error {
		path := strings.TrimPrefix(file, "../")
		switch {
		case err != nil || file == "..":
			return err
		case e.IsDir() && notInstalled.MatchString(path):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		return visitTexts(file, func(line int, text string) {
			if term := findOldTerm(text); term != "" && !isKept(path, text) {
				t.Errorf("%s:%d: %q: write VM, host, witness, primary or secondary: %.200q", path, line, term, text)
			}
		})
	}))
	for i, k := range keptTerms {
		if !used[i] {
			t.Errorf("%s no longer has %q, which is kept because %s", k.path, k.text, k.why)
		}
	}
}

func TestOldTermsAreFound(t *testing.T) {
	for text, want := range map[string]string{
		"node ":                                   "node",
		"pair %s: %w":                             "pair",
		"The guest's disk failed.":                "guest",
		"ask the arbiter.":                        "arbiter",
		"first line\nGuests keep running":         "Guests",
		"see colod nodes on the other node":       "node",
		"speaker":                                 "",
		"set arbiter.etcd.endpoints, or --node a": "",
		"GET /v1/pairs/{name}":                    "",
		"the guest agent does not answer":         "",
	} {
		if got := findOldTerm(text); got != want {
			t.Errorf("%q: found %q, want %q", text, got, want)
		}
	}
}

// findOldTerm returns the first old term in a text, or "". A single word is a name, not a text.
func findOldTerm(text string) string {
	if !strings.Contains(text, " ") || !oldTerm.MatchString(text) {
		return ""
	}
	return oldTerm.FindString(notProse.ReplaceAllString(text, " "))
}

// visitTexts calls visit for each string literal of a Go file, except the tags of fields.
func visitTexts(file string, visit func(line int, text string)) error {
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, file, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	ast.Inspect(f, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			if text, err := strconv.Unquote(lit.Value); err == nil {
				visit(files.Position(lit.Pos()).Line, text)
			}
		}
		_, isField := n.(*ast.Field)
		return !isField
	})
	return nil
}
