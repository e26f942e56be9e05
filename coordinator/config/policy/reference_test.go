package policy

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write the table of docs/reference/settings.md")

// formatEffects returns the table of all keys, with one row for those that are alike.
func formatEffects() string {
	type row struct {
		Effect
		onlyFile bool
	}
	keys := map[row][]string{}
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		r := row{FindEffect(key), !Allows(Setting, key)}
		keys[r] = append(keys[r], "`"+strings.Replace(key, "disks.", "disks[N].", 1)+"`")
	}
	table := "| keys | in force | why not at once |\n|---|---|---|\n"
	for _, class := range []struct {
		when When
		text string
	}{{AtOnce, "at once"}, {NextCopy, "with the next copy"}, {NextStart, "at the VM's next start"}, {NewSecondary, "with a new secondary"}} {
		var lines []string
		for r, names := range keys {
			if r.When == class.when {
				place := map[bool]string{true: "only in the file: "}[r.onlyFile]
				lines = append(lines, fmt.Sprintf("| %s%s | %s | %s |\n", place, strings.Join(names, ", "), class.text, r.Why))
			}
		}
		slices.Sort(lines)
		table += strings.Join(lines, "")
	}
	return table
}

// TestTableOfEffects keeps docs/reference/settings.md equal to the code.
func TestTableOfEffects(t *testing.T) {
	const path, begin, end = "../../../docs/reference/settings.md", "<!-- generated: go test ./coordinator/config/policy -update -->\n\n", "\n<!-- end of the generated table -->"
	page, err := os.ReadFile(path)
	must.OK(t, err)
	before, rest, _ := strings.Cut(string(page), begin)
	table, after, found := strings.Cut(rest, end)
	if found && *update {
		must.OK(t, os.WriteFile(path, []byte(before+begin+formatEffects()+end+after), 0o644))
	} else if table != formatEffects() {
		t.Errorf("%s is not what the code says; run go test ./coordinator/config/policy -update", path)
	}
}
