package pair

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// parseDecls returns the declarations of this package, without those of its tests.
func parseDecls(t *testing.T) (decls []ast.Decl) {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		decls = append(decls, f.Decls...)
	}
	return decls
}

func mentionsMachine(n ast.Node) bool {
	for n := range ast.Preorder(n) {
		if id, ok := n.(*ast.Ident); ok && id.Name == "Machine" {
			return true
		}
	}
	return false
}

// TestMachineStaysSmall: new data and behavior go into a part or a handler. Do not raise the
// limits.
func TestMachineStaysSmall(t *testing.T) {
	const fieldLimit = 50
	machine := reflect.TypeFor[Machine]()
	if machine.NumField() >= fieldLimit {
		t.Errorf("Machine has %d fields, and must have fewer than %d", machine.NumField(), fieldLimit)
	}
	for f := range machine.Fields() {
		if f.Anonymous {
			t.Errorf("Machine embeds %s, whose methods and fields are not counted", f.Name)
		}
	}
}

// TestOnlyHandlersKnowMachine: no function takes a Machine, and only the handlers point to one.
func TestOnlyHandlersKnowMachine(t *testing.T) {
	for _, d := range parseDecls(t) {
		if fn, ok := d.(*ast.FuncDecl); ok && mentionsMachine(fn.Type.Params) {
			t.Errorf("%s takes a Machine", fn.Name.Name)
		}
	}
	handlers := []string{
		"idle", "standby", "syncing", "secondary", "claiming", "promoting", "stopped", "switching", "planner", "handover", "shutdown",
		"namesakes", "selection", "drain", "wish", "remedy",
	}
	machine := reflect.TypeFor[Machine]()
	for f := range machine.Fields() {
		if f.Type.Kind() != reflect.Struct || slices.Contains(handlers, f.Name) {
			continue
		}
		for _, inner := range reflect.VisibleFields(f.Type) {
			if inner.Type == reflect.PointerTo(machine) {
				t.Errorf("the part %s points to Machine", f.Name)
			}
		}
	}
}
