package docs

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// floors has the parts of colod, from the bottom up. A part is a folder with all packages in it. It
// imports only its own packages and parts of lower floors. docs/dev/architecture.md has the same
// order.
var floors = [][]string{
	{"internal"},
	{"compare", "netfilter", "qmp"},
	{"proxy"},

	{"coordinator/witness"},
	{"coordinator/pair", "coordinator/config"},
	{"coordinator/api"},
	{"coordinator/site"},
	{"coordinator/host"},
	{"coordinator/peer"},
	{"coordinator/health"},
	{"coordinator/driver", "coordinator/trial"},
	{"coordinator/roster"},
	{"coordinator/server", "coordinator/client"},
	{daemonRoot, "coordinator/sim"},

	{"deploy/lab"},
	{"cmd", "bench", "deploy"},
}

// daemonRoot is the one part that has a single package. Each folder in it needs its own floor.
const daemonRoot = "coordinator"

func isBelow(name, folder string) bool { return strings.HasPrefix(name+"/", folder+"/") }

// findPart returns the innermost part that has a package, and the number of its floor, from 1. The
// number is 0 if the package is in no part.
func findPart(name string) (part string, floor int) {
	for part = name; part != "."; part = path.Dir(part) {
		if part == daemonRoot && name != daemonRoot {
			break
		}
		if i := slices.IndexFunc(floors, func(parts []string) bool { return slices.Contains(parts, part) }); i >= 0 {
			return part, i + 1
		}
	}
	return "", 0
}

// isTestHelper reports whether only tests and benchmarks may use a package.
func isTestHelper(name string) bool {
	return strings.Contains(name+"/", "test/") || name == "coordinator/sim"
}

// TestFloors: each package is in a part, and imports no other part of the same or a higher floor.
// Tests may import any package.
func TestFloors(t *testing.T) {
	for name, p := range packages(t) {
		part, floor := findPart(name)
		if floor == 0 {
			t.Errorf("%s is on no floor: move it, or add its folder to floors", name)
			continue
		}
		for _, imported := range p.imports {
			if other, otherFloor := findPart(imported); other != part && otherFloor >= floor {
				t.Errorf("%s imports %s, but %s is not below %s", name, imported, other, part)
			}
			if isTestHelper(imported) && !isTestHelper(name) && !isBelow(name, "bench") {
				t.Errorf("%s imports the test helper %s", name, imported)
			}
		}
	}
}

// TestPureCores: the packages that decide without I/O import only these packages of colod.
func TestPureCores(t *testing.T) {
	all := packages(t)
	for core, may := range map[string][]string{
		"compare":        {"internal/frame"},
		"proxy/inputlog": {"internal/frame", "compare"},
		"proxy/seqadj":   {"internal/frame", "compare"},

		"coordinator/pair": {
			"coordinator/pair/identity", "coordinator/pair/internal/coldstart", "coordinator/pair/internal/ownership",
			"coordinator/pair/restart", "coordinator/witness", "coordinator/witness/rollcall", "internal/hardware",
		},
		"coordinator/pair/identity":           {"internal/vmid"},
		"coordinator/pair/internal/coldstart": {"coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/ownership": {"coordinator/witness", "coordinator/pair/identity"},
		"coordinator/pair/restart":            nil,
		"coordinator/witness/rollcall":        nil,
		"internal/hardware":                   {"internal/util/lazyre"},

		"coordinator/driver/cadence/mode": nil,
		"coordinator/driver/cadence/pace": nil,
		"coordinator/site/placement":      {"coordinator/witness/registry", "internal/hardware", "internal/util/usertext"},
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
