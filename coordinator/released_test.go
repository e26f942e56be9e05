package coordinator

import (
	"encoding/json"
	"os"
	"slices"
	"testing"

	"github.com/goccy/go-yaml"

	"colod/compare"
	"colod/compare/report"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/released"
)

// TestReleasedAPI: programs of a release find the routes, fields and values that they know. That
// the document is true is tested by TestOpenAPI*.
func TestReleasedAPI(t *testing.T) {
	text, err := os.ReadFile(openAPIFile)
	must.OK(t, err)
	var doc map[string]any
	must.OK(t, yaml.Unmarshal(text, &doc))
	delete(doc, "info")
	var reports map[string]any
	must.OK(t, json.Unmarshal(report.Schema(), &reports))
	doc["reports"] = reports
	released.Keep(t, append(released.Lines(doc), values()...))
}

// values are the words that stand in fields and labels.
func values() []string {
	var all []string
	for _, op := range pair.Ops {
		all = append(all, "operation "+string(op))
	}
	for i := range 64 { // more than there are of each
		for _, value := range []string{"state " + pair.State(i).String(), "role " + pair.Role(i).String(), "reason " + compare.Reason(i).String()} {
			if !slices.Contains(all, value) {
				all = append(all, value)
			}
		}
	}
	return all
}
