package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/released"
)

// TestReleasedGoAPI: a Go program that was written against a release finds its exported names, with the
// same types.
func TestReleasedGoAPI(t *testing.T) {
	var lines []string
	for name := range packages(t) {
		if slices.Contains(strings.Split(name, "/"), "internal") {
			continue
		}
		files, err := filepath.Glob(filepath.Join("..", name, "*.go"))
		must.OK(t, err)
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
			must.OK(t, err)
			if f.Name.Name == "main" {
				break
			}
			for _, line := range listExported(f) {
				lines = append(lines, name+"."+line)
			}
		}
	}
	released.Keep(t, lines)
}

func listExported(f *ast.File) (lines []string) {
	for _, decl := range f.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			receiver := ""
			if d.Recv != nil {
				receiver = strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*") + "."
			}
			if d.Name.IsExported() && (receiver == "" || token.IsExported(receiver)) {
				lines = append(lines, receiver+d.Name.Name+" "+formatType(d.Type))
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				lines = append(lines, listSpec(spec)...)
			}
		}
	}
	return lines
}

func listSpec(spec ast.Spec) (lines []string) {
	switch s := spec.(type) {
	case *ast.ValueSpec:
		for _, name := range s.Names {
			if name.IsExported() {
				lines = append(lines, name.Name)
			}
		}
	case *ast.TypeSpec:
		if !s.Name.IsExported() {
			return nil
		}
		lines = append(lines, s.Name.Name)
		switch t := s.Type.(type) {
		case *ast.StructType:
			for _, field := range listMembers(t.Fields) {
				lines = append(lines, s.Name.Name+"."+field)
			}
		case *ast.InterfaceType: // one line, because another method breaks those who implement it
			lines = append(lines, s.Name.Name+" {"+strings.Join(slices.Sorted(slices.Values(listMembers(t.Methods))), "; ")+"}")
		}
	}
	return lines
}

func listMembers(members *ast.FieldList) (lines []string) {
	for _, m := range members.List {
		if text := formatType(m.Type); m.Names == nil && token.IsExported(text[strings.LastIndexAny(text, "*.")+1:]) {
			lines = append(lines, text)
		}
		for _, name := range m.Names {
			if name.IsExported() {
				lines = append(lines, name.Name+" "+formatType(m.Type))
			}
		}
	}
	return lines
}

// formatType leaves out the names of a function's parameters, which may change.
func formatType(e ast.Expr) string {
	fn, ok := e.(*ast.FuncType)
	if !ok {
		return types.ExprString(e)
	}
	list := func(fields *ast.FieldList) string {
		var all []string
		if fields != nil {
			for _, f := range fields.List {
				all = append(all, slices.Repeat([]string{formatType(f.Type)}, max(len(f.Names), 1))...)
			}
		}
		return "(" + strings.Join(all, ", ") + ")"
	}
	return "func" + list(fn.Params) + list(fn.Results)
}
