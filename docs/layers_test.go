package docs

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// readFolders returns the number of each folder's row in the table of dev/architecture.md, from the bottom up.
func readFolders(t *testing.T) map[string]int {
	_, table, _ := strings.Cut(readFiles(t, "dev/architecture.md")["dev/architecture.md"], "| folder | what belongs there |")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := map[string]int{}
	for row, line := range strings.Split(table, "\n")[2:] {
		for folder := range strings.SplitSeq(strings.Split(line, "|")[1], ",") {
			rows[strings.Trim(folder, " `")] = row + 1
		}
	}
	return rows
}

// testHelpers is the one folder outside that order: only tests, test doubles and benchmarks use it.
const testHelpers = "internal/test"

func isBelow(name, folder string) bool { return strings.HasPrefix(name+"/", folder+"/") }

// TestFolders: each package is in a known folder, and imports between folders run one way.
func TestFolders(t *testing.T) {
	rows := readFolders(t)
	rankPackage := func(name string) int {
		for name != "." && rows[name] == 0 {
			name = path.Dir(name)
		}
		return rows[name]
	}
	for name, p := range packages(t) {
		if isBelow(name, testHelpers) {
			continue
		}
		if rankPackage(name) == 0 {
			t.Errorf("%s is in none of the folders of docs/dev/architecture.md", name)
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

// TestAdminHasNoCommandLine: flags and commands stay in cmd/internal/cli.
func TestAdminHasNoCommandLine(t *testing.T) {
	for name, p := range packages(t) {
		for _, i := range p.foreign {
			if isBelow(name, "cmd/internal/admin") && (isBelow(i, "github.com/spf13/cobra") || isBelow(i, "github.com/spf13/pflag")) {
				t.Errorf("%s imports %s", name, i)
			}
		}
	}
}

// layers are packages that only few may import, and who may.
var layers = map[string][]string{
	"coordinator":        {"cmd/internal/cli"},
	"coordinator/driver": {"coordinator", "coordinator/internal/roster", "coordinator/server"},
	"coordinator/server": {"coordinator"},

	// colod-witness links cmd/internal/admin/setup, but not its wizard.
	"cmd/internal/admin/setup/wizard": {"cmd/internal/cli"},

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
		"coordinator/pair":                    {"coordinator/arbiter", "internal/hardware", "internal/site/identity", "coordinator/internal/rollcall", "internal/wiretext", "coordinator/internal/restart", "coordinator/pair/internal/coldstart", "coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/coldstart": {"coordinator/pair/internal/ownership"},
		"coordinator/pair/internal/ownership": {"coordinator/arbiter", "internal/site/identity"},
		"internal/hardware":                   {"internal/util/lazyre"},
		"coordinator/internal/rollcall":       nil,
		"coordinator/internal/restart":        nil,
		"internal/site/identity":              {"internal/vmid"},

		"compare": {"internal/frame", "internal/wiretext"}, "proxy/seqadj": {"internal/frame", "compare"},
		"proxy/inputlog": {"internal/frame", "compare"}, "coordinator/mode": nil, "coordinator/pace": nil, "coordinator/placement": {"internal/hardware"},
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
