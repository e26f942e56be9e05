package parts

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"colod/bench/load"
	"colod/bench/report"
	"colod/internal/test/must"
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

// TestDatabaseGoalsAreNotConfused: each server has two goals, and both texts begin with its name.
func TestDatabaseGoalsAreNotConfused(t *testing.T) {
	const count, share = ": differences per 100 operations, on a real pair (stored count)", ": throughput, of unprotected (modelled)"
	r := &report.Result{}
	r.AtMost("redis"+count, 0.5, 4.5, "")
	r.AtLeast("redis"+share, 30, 4, "%")
	r.AtMost("PostgreSQL"+count, 7, 24, "")
	r.AtLeast("PostgreSQL"+share, 60, 23, "%")
	checkReport(t, throughputTable.fill([]*report.Result{r}),
		"| redis: checkpoints per 100 operations, stored count | at most 0.5 | 4.50  | **missed** |",
		"| PostgreSQL: checkpoints per 100 operations, stored count | at most 7 | 24  | **missed** |",
		"| redis, of unprotected, modelled | at least 30 % | 4 % |",
		"| PostgreSQL, of unprotected, modelled | at least 60 % | 23 % |")
}

// TestRangesAreThoseOfTheStoredCounts: the table's text repeats them by hand.
func TestRangesAreThoseOfTheStoredCounts(t *testing.T) {
	text, err := os.ReadFile("../../results/differences.tsv")
	must.OK(t, err)
	ranges := regexp.MustCompile(`\tcolod\t.*runs give (.*)`).FindAllStringSubmatch(string(text), -1)
	if len(ranges) != len(throughputTable.rows) {
		t.Fatalf("ranges %q, want one for each row", ranges)
	}
	for _, r := range ranges {
		checkReport(t, throughputTable.fill(nil), "runs of "+r[1]+".")
	}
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
