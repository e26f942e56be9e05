package coordinator

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestNodeStaysSmall: a new feature gets an owner of its own, as the pairs have package roster. Do
// not raise the limit.
func TestNodeStaysSmall(t *testing.T) {
	const limit = 125
	files, err := filepath.Glob("*.go")
	must.OK(t, err)
	methods := 0
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		must.OK(t, err)
		for _, d := range file.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil && strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*") == "Node" {
				methods++
			}
		}
	}
	if methods == 0 || methods > limit {
		t.Errorf("Node has %d methods, and may have %d", methods, limit)
	}
	node := reflect.TypeFor[Node]()
	for i := range node.NumField() {
		if f := node.Field(i); f.Anonymous {
			t.Errorf("Node embeds %s, whose methods are not counted", f.Name)
		}
	}
}
