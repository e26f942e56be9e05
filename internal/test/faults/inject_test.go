package faults

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// A build for each fault would take most of the time. So a package is built once, with a faulty
// copy of a function for each of its faults. This variable of the environment chooses one of them.
const faultVariable = "COLOD_FAULT"

const chooser = "package %s\nimport \"os\"\nvar injectedFault = os.Getenv(%q)\nfunc isInjected(name string) bool { return name == injectedFault }\n"

// TestInjectedFaults runs each fault's test without the fault, and then with it.
func TestInjectedFaults(t *testing.T) {
	if os.Getenv("COLOD_FAULTS") != "1" {
		t.Skip("it builds many packages: set COLOD_FAULTS=1")
	}
	byPackage := groupByPackage()
	for _, dir := range slices.Sorted(maps.Keys(byPackage)) {
		t.Run(strings.ReplaceAll(dir, "/", "."), func(t *testing.T) {
			t.Parallel()
			program := buildFaulty(t, dir, byPackage[dir], t.TempDir())
			passes := map[string]bool{}
			for _, f := range byPackage[dir] {
				t.Run(f.name, func(t *testing.T) {
					if !passes[f.test] {
						// A test that is skipped has shown nothing.
						if out, err := runTest(program, dir, f.test, ""); err != nil || !strings.Contains(out, "--- PASS: "+f.test+" ") {
							t.Fatalf("%s does not pass without the fault: %v\n%s", f.test, err, out)
						}
						passes[f.test] = true
					}
					switch out, err := runTest(program, dir, f.test, f.name); {
					case err == nil:
						t.Errorf("the fault survives %s, so nothing shows that %s", f.test, f.step)
					case !strings.Contains(out, "--- FAIL: "+f.test+" "):
						t.Errorf("%s has not failed, but ended otherwise: %v\n%s", f.test, err, out)
					}
				})
			}
		})
	}
}

func runTest(program, dir, test, fault string) (string, error) {
	cmd := exec.Command(program, "-test.v", "-test.failfast", "-test.timeout=5m", "-test.run=^"+test+"$")
	cmd.Dir, cmd.Env = filepath.Join(root, dir), append(os.Environ(), faultVariable+"="+fault)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// buildFaulty builds the tests of a package with its faults in the directory work, and returns the
// program. The checkout stays as it is.
func buildFaulty(t *testing.T, dir string, faults []placed, work string) string {
	replace := map[string]string{}
	add := func(path, text string) {
		path, err := filepath.Abs(filepath.Join(root, path))
		must.OK(t, err)
		replace[path] = filepath.Join(work, strings.ReplaceAll(path, "/", "-"))
		must.OK(t, os.WriteFile(replace[path], []byte(text), 0o600))
	}
	byFile := map[string][]fault{}
	for _, f := range faults {
		byFile[f.path] = append(byFile[f.path], f.fault)
	}
	for path, faults := range byFile {
		text, name := injectFaults(t, path, faults)
		add(path, text)
		add(filepath.Dir(path)+"/injected_fault.go", fmt.Sprintf(chooser, name, faultVariable))
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	must.OK(t, err)
	overlay, program := filepath.Join(work, "overlay.json"), filepath.Join(work, "test")
	must.OK(t, os.WriteFile(overlay, text, 0o600))
	cmd := exec.Command("go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", program, "./"+dir)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the faults do not compile: %v\n%s", err, out)
	}
	return program
}

// injectFaults returns the text of a file in which each function begins with its faulty copies, and
// the name of its package.
func injectFaults(t *testing.T, path string, faults []fault) (text, name string) {
	source, err := os.ReadFile(filepath.Join(root, path))
	must.OK(t, err)
	text = string(source)
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	must.OK(t, err)
	offset := func(p token.Pos) int { return int(p - file.FileStart) }
	cut := func(n ast.Node) string { return string(source[offset(n.Pos()):offset(n.End())]) }
	injected := map[string]bool{}
	for _, decl := range slices.Backward(file.Decls) { // so that the offsets before stay right
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Body == nil {
			continue
		}
		// The copy takes the arguments as its own, so that each := in it means what it did.
		var params, args []string
		for _, field := range fn.Type.Params.List {
			for _, n := range field.Names {
				if n.Name != "_" {
					params, args = append(params, n.Name+" "+strings.Replace(cut(field.Type), "...", "[]", 1)), append(args, n.Name)
				}
			}
		}
		results, form := "", "if isInjected(%q) { func(%s) %s %s(%s); return };"
		if fn.Type.Results != nil {
			results, form = cut(fn.Type.Results), "if isInjected(%q) { return func(%s) %s %s(%s) };"
		}
		for _, f := range faults {
			if before, after, is := strings.Cut(cut(fn.Body), f.old); is {
				faulty := fmt.Sprintf(form, f.name, strings.Join(params, ", "), results, before+f.new+after, strings.Join(args, ", "))
				at := offset(fn.Body.Lbrace) + 1
				text, injected[f.name] = text[:at]+faulty+text[at:], true
			}
		}
	}
	for _, f := range faults {
		if n := strings.Count(string(source), f.old); n != 1 || !injected[f.name] {
			t.Errorf("%s: its old text must occur once in %s, within a function, and occurs %d times: %s", f.name, path, n, f.old)
		}
	}
	return text, file.Name.Name
}
