package docs

import (
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"colod/internal/test/must"
)

// TestExamplesOfOtherModules: each offered package has a program in testdata/outside, which
// compiles in another module. There, Go refuses the import of an internal package.
func TestExamplesOfOtherModules(t *testing.T) {
	checkout, err := filepath.Abs("..")
	must.OK(t, err)
	module := t.TempDir()
	must.OK(t, os.CopyFS(module, os.DirFS("testdata/outside")))
	run := func(args ...string) string {
		t.Helper()
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = module
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	run("go", "mod", "init", "example.org/outside")
	run("go", "work", "init", ".", checkout)
	build := []string{"go", "build", "-o", "bin/"}
	for _, offered := range offeredPackages {
		build = append(build, "./"+path.Base(offered))
	}
	run(build...)

	const want = "equal output: 1 released, 0 divergences\ndifferent output: 0 released, 1 divergences\n"
	if got := run(filepath.Join(module, "bin", "compare")); got != want {
		t.Errorf("the example of package compare prints\n%swant\n%s", got, want)
	}
}

// internalType matches the name of a type in an internal package, as package types prints it.
var internalType = regexp.MustCompile(`colod/([\w/]+/)?internal/[\w/]+\.\w+`)

// TestOfferedSignaturesCanBeNamed: an offered package has an alias for each internal type that its
// functions and methods take or return. Fields need none, because programs can read them without.
func TestOfferedSignaturesCanBeNamed(t *testing.T) {
	for _, pkg := range importPackages(t, "..", offeredPackages) {
		var aliased []string
		var functions []types.Object
		for _, name := range slices.DeleteFunc(pkg.Scope().Names(), func(name string) bool { return !token.IsExported(name) }) {
			switch object := pkg.Scope().Lookup(name).(type) {
			case *types.Func:
				functions = append(functions, object)
			case *types.TypeName:
				if object.IsAlias() {
					aliased = append(aliased, types.Unalias(object.Type()).String())
				} else {
					functions = append(functions, listMethods(object.Type())...)
				}
			}
		}
		for _, function := range functions {
			for _, name := range internalType.FindAllString(function.Type().String(), -1) {
				if function.Exported() && !slices.Contains(aliased, name) {
					t.Errorf("%s needs an alias of %s, for %s", pkg.Path(), name, function.Name())
				}
			}
		}
	}
}

func listMethods(typ types.Type) (methods []types.Object) {
	if !types.IsInterface(typ) {
		typ = types.NewPointer(typ)
	}
	for method := range types.NewMethodSet(typ).Methods() {
		methods = append(methods, method.Obj())
	}
	return methods
}
