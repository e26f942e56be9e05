package docs

import (
	"bytes"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// offeredPackages are the packages that monitoring.md offers to other programs.
var offeredPackages = []string{"colod/coordinator/api", "colod/coordinator/config", "colod/compare"}

// goAPI has a line "package.Name description" for each exported name, field and method.
type goAPI []string

// unpromised stands for a type of colod outside the offered packages, which may move or be renamed.
const unpromised = "_"

// listAPI lists what other modules can use of the offered packages.
func listAPI(t *testing.T) (api goAPI) {
	t.Helper()
	for _, pkg := range importPackages(t, "..", offeredPackages) {
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				api.addObject(pkg.Scope().Lookup(name))
			}
		}
	}
	return api
}

// importPackages reads the compiler's export data, which is in the build cache once the packages
// have been built.
func importPackages(t *testing.T, dir string, paths []string) (all []*types.Package) {
	t.Helper()
	var stderr bytes.Buffer
	list := exec.Command("go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	list.Dir, list.Stderr = dir, &stderr
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	for _, path := range paths {
		pkg, err := compiled.Import(path)
		must.OK(t, err)
		all = append(all, pkg)
	}
	return all
}

func (a *goAPI) addObject(object types.Object) {
	name, typ := qualifyName(object), object.Type()
	switch object.(type) {
	case *types.Const:
		a.addLine(name, "const", formatType(typ))
	case *types.Var:
		a.addLine(name, "var", formatType(typ))
	case *types.Func:
		a.addLine(name, formatType(typ))
	case *types.TypeName:
		if _, ok := typ.Underlying().(*types.Struct); ok {
			a.addLine(name, "struct")
			a.addFields(name, typ, typ, map[types.Type]bool{})
		} else {
			// An interface is one line, because another method breaks those who implement it.
			a.addLine(name, "type", formatType(typ.Underlying()))
		}
		a.addMethods(name, types.Unalias(typ))
	}
}

func (a *goAPI) addLine(words ...string) { *a = append(*a, strings.Join(words, " ")) }

// addFields lists the fields that outer has from part, which is outer itself or embedded in it.
func (a *goAPI) addFields(name string, outer, part types.Type, seen map[types.Type]bool) {
	if pointer, ok := part.Underlying().(*types.Pointer); ok {
		part = pointer.Elem()
	}
	fields, ok := part.Underlying().(*types.Struct)
	if !ok || seen[part] {
		return
	}
	seen[part] = true
	for field := range fields.Fields() {
		if found, index, _ := types.LookupFieldOrMethod(outer, true, nil, field.Name()); found == field {
			kind := "field"
			if len(index) > 1 {
				kind = "promoted field" // which a struct literal cannot set
			}
			a.addLine(name+"."+field.Name(), kind, formatType(field.Type()))
		}
		if field.Embedded() {
			a.addFields(name, outer, field.Type(), seen)
		}
	}
}

func (a *goAPI) addMethods(name string, typ types.Type) {
	ofValue := types.NewMethodSet(typ)
	for selection := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
		if method := selection.Obj(); method.Exported() {
			kind := "method"
			if ofValue.Lookup(nil, method.Name()) == nil {
				kind = "pointer method"
			}
			a.addLine(name+"."+method.Name(), kind, formatType(method.Type()))
		}
	}
}

func qualifyName(object types.Object) string {
	if object.Pkg() == nil {
		return object.Name()
	}
	path := object.Pkg().Path()
	if !object.Exported() || strings.HasPrefix(path, "colod/") && !slices.Contains(offeredPackages, path) {
		return unpromised
	}
	return strings.TrimPrefix(path, "colod/") + "." + object.Name()
}

// formatType leaves out what may change: the names of parameters, struct tags and private fields.
func formatType(typ types.Type) string {
	switch t := typ.(type) {
	case *types.Alias:
		return formatType(t.Rhs())
	case *types.Named:
		if t.TypeArgs() == nil {
			return qualifyName(t.Obj())
		}
		var args []string
		for arg := range t.TypeArgs().Types() {
			args = append(args, formatType(arg))
		}
		return qualifyName(t.Obj()) + "[" + strings.Join(args, ", ") + "]"
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.Pointer:
		return "*" + formatType(t.Elem())
	case *types.Slice:
		return "[]" + formatType(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), formatType(t.Elem()))
	case *types.Map:
		return "map[" + formatType(t.Key()) + "]" + formatType(t.Elem())
	case *types.Chan:
		kinds := map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}
		return kinds[t.Dir()] + formatType(t.Elem())
	case *types.Signature:
		return "func" + formatTuple(t.Params(), t.Variadic()) + formatTuple(t.Results(), false)
	case *types.Struct:
		var fields []string
		for field := range t.Fields() {
			if field.Exported() {
				fields = append(fields, field.Name()+" "+formatType(field.Type()))
			}
		}
		return "struct{" + strings.Join(fields, "; ") + "}"
	case *types.Interface:
		var methods []string
		for method := range t.Methods() {
			if method.Exported() {
				methods = append(methods, method.Name()+" "+formatType(method.Type()))
			} else {
				methods = append(methods, "private") // other packages cannot implement the interface
			}
		}
		return "interface{" + strings.Join(slices.Compact(methods), "; ") + "}"
	}
	return typ.String()
}

func formatTuple(tuple *types.Tuple, variadic bool) string {
	var all []string
	for v := range tuple.Variables() {
		all = append(all, formatType(v.Type()))
	}
	if variadic {
		all[len(all)-1] = "..." + strings.TrimPrefix(all[len(all)-1], "[]")
	}
	return "(" + strings.Join(all, ", ") + ")"
}
