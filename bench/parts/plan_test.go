package parts

import (
	"maps"
	"strings"
	"testing"

	"colod/bench/load"
	"colod/bench/lossy"
	"colod/bench/report"
	"colod/bench/services"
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
	checkReport(t, sizesTable.fill([]*report.Result{{Cases: []report.Case{sheet.Case()}}}), "| base, 1 round | 24 |")
}

// TestBaseIsCheckedInEachTable: a table that has the base's line keeps the name and the direction
// that the check needs.
func TestBaseIsCheckedInEachTable(t *testing.T) {
	for _, tab := range []table{siteTable, sizesTable, bulkTable, scatteredTable, idleWritesTable, throughputTable, lineTable, crossTable} {
		c := tab.rows[0].cells[0]
		sheet := report.NewSheet(c.casePrefix, tab.systems[0].name, "base")
		sheet.Add(tab.systems[0].name, c.figure, "", "less", 30)
		sheet.Add("base", c.figure, "", "less", 20)
		checkReport(t, tab.fill([]*report.Result{{Cases: []report.Case{sheet.Case()}}}), c.column+" **30** (20)")
	}
}

// TestOnlyServicesWithRateHaveGoal: a paced load has neither a goal nor a line for two VMs at once.
func TestOnlyServicesWithRateHaveGoal(t *testing.T) {
	titles := maps.Collect(services.ListLoads)
	sheet := report.NewSheet(titles["nfs"], "lockstep", services.TwoAtOnce)
	sheet.Add("lockstep", services.ShareOfUnprotected, "", "more", 0.4)
	sheet.Add("lockstep", services.ShareOfTwoAtOnce, "", "more", 0.5)
	sheet.Add(services.TwoAtOnce, services.ShareOfUnprotected, "", "more", 0.8)
	r := &report.Result{Cases: []report.Case{sheet.Case()}}
	r.AtLeast(titles["nfs"]+": "+services.ShareOfUnprotected, 0.8, 0.4, "")
	table := throughputTable.fill([]*report.Result{r})
	checkReport(t, table, "| nfs | colod, 1 round | 0.4 | 0.5 |", "| two at once, 1 round | 0.8 |  |",
		"| nfs: rate, of unprotected | at least 0.8 | 0.4 |", "| smb: rate, of unprotected |  | nothing |")
	if text := report.Markdown([]*report.Result{table}); strings.Contains(text, "sip: ") || strings.Contains(text, "two at once, not run") {
		t.Errorf("a line too many:\n%s", text)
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
	checkReport(t, bytesTable.fill([]*report.Result{r}), "| download | colod, 1 round | 5 |", "| download at 1 Gbit/s | colod, 1 round | 0.95 |")
	checkReport(t, requestsTable.fill([]*report.Result{r}), "| p99, µs |", "| TCP | colod, 1 round | 331 |")
}

// TestLineTableShowsRatesAndGoals: both lossy cases have their rows, and each finds its own goal.
func TestLineTableShowsRatesAndGoals(t *testing.T) {
	r := &report.Result{}
	for title, share := range map[string]float64{lossy.RouterTitle: 0.95, lossy.UploadTitle: 0.85} {
		sheet := report.NewSheet(title, "native", "colod")
		sheet.Add("native", lossy.Rate, "Mbit/s", "more", 20)
		sheet.Add("colod", lossy.Rate, "Mbit/s", "more", 20*share)
		sheet.Add("colod", lossy.Share, "", "more", share)
		r.Cases = append(r.Cases, sheet.Case())
		r.AtLeast(title+": "+lossy.Share, 0.9, share, "")
	}
	checkReport(t, lineTable.fill([]*report.Result{r}),
		"| routed download, 0.5 % loss | colod, 1 round | 19 | 0.95 |", "| upload, 2 % loss | colod, 1 round | 17 | 0.85 |", "|  | unprotected, 1 round | 20 |",
		"- routed download: rate, of unprotected: 0.95 (at least 0.9)", "| upload: rate, of unprotected | at least 0.9 | 0.85 |")
}
