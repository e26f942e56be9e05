package parts

import (
	"strings"
	"testing"

	"colod/bench/load"
	"colod/bench/report"
)

func checkReport(t *testing.T, table *report.Result, lines ...string) {
	t.Helper()
	text := report.Markdown([]*report.Result{table})
	for _, want := range lines {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

// TestEarlierReleaseHasALineOnlyIfMeasured: without -base it is not missing.
func TestEarlierReleaseHasALineOnlyIfMeasured(t *testing.T) {
	if text := report.Markdown([]*report.Result{sizesTable.fill(nil)}); strings.Contains(text, earlier.label) {
		t.Errorf("a line too many:\n%s", text)
	}
	sheet := report.NewSheet("Idle VM", earlier.name)
	sheet.Add(earlier.name, "least pause with 2 TiB", "ms", "less", 24)
	checkReport(t, sizesTable.fill([]*report.Result{{Cases: []report.Case{sheet.Case()}}}), "| earlier release | 1 | 24 |")
}

// TestDataPathTablesShowTheirGoals: a line of the summary links to a table that has its figure.
func TestDataPathTablesShowTheirGoals(t *testing.T) {
	r := &report.Result{}
	for _, k := range load.Kinds {
		sheet := report.NewSheet(k.Name+": "+k.About, "lockstep")
		sheet.Add("lockstep", "throughput", "Gbit/s", "more", map[string]float64{"down": 5, "down-1g": 0.95}[k.Name])
		sheet.Add("lockstep", "p99", "us", "less", map[string]float64{"tcp-rr": 331}[k.Name])
		r.Cases = append(r.Cases, sheet.Case())
	}
	checkReport(t, bytesTable.fill([]*report.Result{r}), "| download | colod | 1 | 5 |", "| download at 1 Gbit/s | colod | 1 | 0.95 |")
	checkReport(t, requestsTable.fill([]*report.Result{r}), "| p99, µs |", "| TCP | colod | 1 | 331 |")
}
