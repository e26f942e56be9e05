package docs

import (
	"slices"
	"strings"
	"testing"
)

// folders orders the project from the bottom up. A package imports only from its own folder and
// from those before it.
var folders = []string{
	"internal/util", "internal/sys", "internal/frame", "internal/certs", "internal/guard", "internal/identity", "internal/runahead", "internal/hardware", "internal/anyhost", "internal/workload",
	"compare", "netfilter", "proxy", "qmp", "internal/needed", "internal/divergence", "coordinator",
	"internal/admin", "internal/lab", "internal/cli", "cmd", "deploy", "bench",
}

// testHelpers is the one folder outside that order: only tests, test doubles and benchmarks use it.
const testHelpers = "internal/test"

func isBelow(name, folder string) bool { return strings.HasPrefix(name+"/", folder+"/") }

func rankPackage(name string) int {
	if name == "internal/fit" || name == "internal/pausereport" || isBelow(name, "internal/health") { // parts of the daemon, and used by commands too
		name = "coordinator"
	}
	return slices.IndexFunc(folders, func(folder string) bool { return isBelow(name, folder) })
}

// TestFolders: each package is in a known folder, and imports between folders run one way.
func TestFolders(t *testing.T) {
	for name, p := range packages(t) {
		if isBelow(name, testHelpers) {
			continue
		}
		if rankPackage(name) < 0 {
			t.Errorf("%s is in none of the folders of docs/layers_test.go", name)
		}
		for _, i := range p.imports {
			switch {
			case isBelow(i, testHelpers):
				if !strings.HasSuffix(name, "test") && !isBelow(name, "bench") {
					t.Errorf("%s imports the test helper %s", name, i)
				}
			case rankPackage(i) > rankPackage(name):
				t.Errorf("%s imports %s, which is above it", name, i)
			}
		}
	}
}

// TestAdminHasNoCommandLine: flags and commands stay in internal/cli.
func TestAdminHasNoCommandLine(t *testing.T) {
	for name, p := range packages(t) {
		for _, i := range p.foreign {
			if isBelow(name, "internal/admin") && (isBelow(i, "github.com/spf13/cobra") || isBelow(i, "github.com/spf13/pflag")) {
				t.Errorf("%s imports %s", name, i)
			}
		}
	}
}

// layers are packages that only few may import, and who may.
var layers = map[string][]string{
	"coordinator":        {"internal/cli"},
	"coordinator/driver": {"coordinator", "coordinator/internal/roster", "coordinator/server"},
	"coordinator/server": {"coordinator"},

	// colod-witness links internal/admin/setup, but not its wizard.
	"internal/admin/setup/wizard": {"internal/cli"},

	// The parts of a pair's driver know neither it nor each other.
	"coordinator/backup":    {"coordinator/driver"},
	"coordinator/cadence":   {"coordinator/driver"},
	"coordinator/clock":     {"coordinator/driver"},
	"coordinator/console":   {"coordinator/driver", "coordinator/server"},
	"coordinator/crash":     {"coordinator/driver"},
	"coordinator/custody":   {"coordinator/driver"},
	"coordinator/notes":     {"coordinator/driver"},
	"coordinator/reports":   {"coordinator/driver"},
	"coordinator/session":   {"coordinator", "coordinator/driver"},
	"coordinator/trial":     {"coordinator", "coordinator/internal/roster", "coordinator/server"},
	"coordinator/storage":   {"coordinator/driver", "coordinator/server"},
	"coordinator/supervise": {"coordinator", "coordinator/driver", "coordinator/internal/roster", "coordinator/server"},
}

// TestLayers: the pure cores import no I/O of ours, and the daemon's insides are reached through package api.
func TestLayers(t *testing.T) {
	all := packages(t)
	for name, p := range all {
		for _, i := range p.imports {
			if may, ok := layers[i]; ok && !slices.ContainsFunc(may, func(m string) bool { return name == m || strings.HasPrefix(name, m+"/") && m != "coordinator" }) {
				t.Errorf("%s imports %s; only %s may", name, i, strings.Join(may, ", "))
			}
		}
	}
	for core, may := range map[string][]string{
		"coordinator/pair":                    {"coordinator/arbiter", "internal/hardware", "internal/identity", "internal/util/wiretext", "internal/util/wish", "coordinator/pair/internal/coldstart", "coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/coldstart": {"coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/ownership": {"coordinator/arbiter", "internal/identity"},
		"internal/hardware":                   {"internal/util/lazyre"},
		"internal/util/wish":                  nil,
		"internal/identity":                   {"internal/util/vmid"},

		"compare": {"internal/frame", "internal/util/wiretext"}, "proxy/seqadj": {"internal/frame", "compare"},
		"proxy/inputlog": {"internal/frame", "compare"}, "coordinator/mode": nil, "coordinator/pace": nil, "coordinator/placement": nil,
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
