// Package released keeps what scripts rely on: flags, keys, routes, fields and metrics of releases
// stay in later versions.
package released

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// file has one promise per line.
const file = "testdata/released.txt"

var add = flag.Bool("released", false, "for a new release: add what this version offers to "+file)

// Keep checks that present, what this version offers, has every line that a release had.
func Keep(t *testing.T, present []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil && !(*add && os.IsNotExist(err)) {
		t.Fatal(err)
	}
	kept := strings.Split(strings.TrimSpace(string(text)), "\n")
	if *add {
		kept = append(kept, present...)
		slices.Sort(kept)
		if err := os.WriteFile(file, []byte(strings.TrimSpace(strings.Join(slices.Compact(kept), "\n"))+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, line := range kept {
		if !slices.Contains(present, line) {
			t.Errorf("a release has it, and scripts may use it: %s", line)
		}
	}
}

// Lines has one line for each value of a decoded JSON or YAML document, without the texts for
// people.
func Lines(document any) []string { return lines("", document) }

func lines(at string, v any) []string {
	var out []string
	switch v := v.(type) {
	case map[string]any:
		for k, below := range v {
			if _, text := below.(string); text && (k == "description" || k == "summary") {
				continue
			}
			out = append(out, lines(at+"/"+k, below)...)
		}
	case []any:
		for _, item := range v {
			name := ""
			if m, ok := item.(map[string]any); ok { // a parameter of a route
				name, _ = m["name"].(string)
			}
			out = append(out, lines(at+"["+name+"]", item)...)
		}
	default:
		out = append(out, fmt.Sprintf("%s: %v", at, v))
	}
	return out
}
