package docs

import (
	"slices"
	"strings"
	"testing"
)

// floors has the folders of each floor of the architecture, from the bottom up.
var floors = [][]string{
	{
		"internal/certs", "internal/checkpoint", "internal/disk", "internal/fallback", "internal/frame",
		"internal/hardware", "internal/sys", "internal/util", "internal/vmid",
	},
	{"compare"},
	{"proxy", "qmp", "netfilter"},
	{"coordinator", "internal/site", "internal/divergence"},
	{"deploy/lab"},
	{"cmd", "bench", "deploy", "docs"},
}

const (
	// testHelpers is the one folder outside the floors. Only tests, test doubles and benchmarks use
	// it.
	testHelpers = "internal/test"
	// maxImportsOutOfInternal bounds the imports from internal/ to the other top-level folders.
	maxImportsOutOfInternal = 30
)

func isBelow(name, folder string) bool { return strings.HasPrefix(name+"/", folder+"/") }

// findFloor returns the number of a package's floor, from 1, or 0 if the package is on none.
func findFloor(name string) int {
	return 1 + slices.IndexFunc(floors, func(folders []string) bool {
		return slices.ContainsFunc(folders, func(folder string) bool { return isBelow(name, folder) })
	})
}

// mayUseTestHelpers is true for the helpers themselves, for test doubles and for benchmarks.
func mayUseTestHelpers(name string) bool {
	return strings.Contains(name+"/", "test/") || isBelow(name, "bench")
}

// TestFloors: each package is on a floor, and imports nothing from a higher one.
func TestFloors(t *testing.T) {
	outOfInternal := 0
	for name, p := range packages(t) {
		floor := findFloor(name)
		if floor == 0 && !isBelow(name, testHelpers) {
			t.Errorf("%s is on no floor: move it, or add its folder to floors", name)
		}
		for _, imported := range p.imports {
			if floor > 0 && findFloor(imported) > floor {
				t.Errorf("%s imports %s, which is on a higher floor", name, imported)
			}
			if isBelow(imported, testHelpers) && !mayUseTestHelpers(name) {
				t.Errorf("%s imports the test helper %s", name, imported)
			}
			if isBelow(name, "internal") && !isBelow(imported, "internal") {
				outOfInternal++
			}
		}
	}
	if outOfInternal > maxImportsOutOfInternal {
		t.Errorf("%d imports leave internal/, want at most %d", outOfInternal, maxImportsOutOfInternal)
	}
}

// TestPureCores: the packages that decide without I/O import only these packages of colod.
func TestPureCores(t *testing.T) {
	all := packages(t)
	for core, may := range map[string][]string{
		"coordinator/pair":                    {"coordinator/witness", "internal/hardware", "coordinator/pair/identity", "coordinator/witness/rollcall", "coordinator/pair/restart", "coordinator/pair/internal/coldstart", "coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/coldstart": {"coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/ownership": {"coordinator/witness", "coordinator/pair/identity"},
		"internal/hardware":                   {"internal/util/lazyre"},
		"coordinator/witness/rollcall":        nil,
		"coordinator/pair/restart":            nil,
		"coordinator/pair/identity":           {"internal/vmid"},

		"compare": {"internal/frame"}, "proxy/seqadj": {"internal/frame", "compare"},
		"proxy/inputlog": {"internal/frame", "compare"}, "coordinator/driver/cadence/mode": nil, "coordinator/driver/cadence/pace": nil, "coordinator/site/placement": {"coordinator/witness/registry", "internal/hardware", "internal/util/usertext"},
	} {
		if all[core] == nil {
			t.Errorf("there is no package %s", core)
			continue
		}
		for _, i := range all[core].imports {
			if !slices.Contains(may, i) {
				t.Errorf("%s is a pure core and imports %s", core, i)
			}
		}
	}
}
