package passes

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"colod/bench/report"
	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "publish the last run of make bench in README.md")

const (
	lastRunDir   = "../headline"
	publishedDir = "../figures"
	readmePage   = "../../README.md"
	figuresBegin = "<!-- figures: go test ./bench/passes -update -->\n"
	figuresEnd   = "<!-- end of figures -->\n"
	peer         = "QEMU"
)

// readmeRows are in the order of README.
var readmeRows = []string{"equal", "differing", "upload", "direct", "synced", "protected"}

func formatReadme(t *testing.T, r *Run) string {
	var b strings.Builder
	b.WriteString("![The figures of the table below, and two more, as bars](bench/figures/" + plotFile + ")\n\n")
	b.WriteString("| | colod | QEMU's COLO |\n|---|--:|--:|\n")
	for _, name := range readmeRows {
		row := r.Rows[slices.IndexFunc(r.Rows, func(row Row) bool { return row.Name == name })]
		fmt.Fprintf(&b, "| %s |", row.Title)
		for _, system := range []string{r.Systems[0], peer} {
			values := r.listValues(name, system)
			if len(values) < leastPasses || r.hasFailed(name, system) {
				t.Fatalf("%s of %s has %d values, or has failed: run make bench again", name, system, len(values))
			}
			fmt.Fprintf(&b, " %s |", report.FormatMedian(report.Figure{Median: report.Median(values), Unit: row.Unit}))
		}
		b.WriteByte('\n')
	}
	loss := report.Figure{Median: report.Median(r.listValues("host-loss", r.Systems[0])), Unit: "ms"}
	fmt.Fprintf(&b, "\nWhen a host dies, the slowest of eight busy connections waits **%s**.\n", report.FormatMedian(loss))
	fmt.Fprintf(&b, "These are medians of %d passes of `make bench`, with emulated VMs that share %d processors, and a link of 1 Gbit/s "+
		"([ranges](bench/figures/%s), [method](docs/dev/benchmarks.md)).\n", len(r.choosePasses()), r.Machine.CPUs, tableFile)
	return b.String()
}

func readRun(t *testing.T, dir string) *Run {
	t.Helper()
	r, err := Read(dir)
	must.OK(t, err)
	if r == nil || countDisturbed(r.choosePasses()) > 0 {
		t.Fatalf("%s has no undisturbed run: run make bench on a quiet machine", dir)
	}
	return r
}

// TestReadmeHasTheResults: README's table has the published figures, and each row in which colod
// is behind.
func TestReadmeHasTheResults(t *testing.T) {
	if *update {
		r := readRun(t, lastRunDir)
		r.Systems, r.Base = slices.DeleteFunc(r.Systems, func(s string) bool { return s == "base" }), ""
		must.OK(t, r.Write(publishedDir, nil))
	}
	r := readRun(t, publishedDir)
	for _, row := range r.Rows {
		ratios := r.listRatios(row.Name, peer)
		if len(ratios) > 0 && (report.Median(ratios) > 1) == (row.Better == "less") && !slices.Contains(readmeRows, row.Name) {
			t.Errorf("colod is behind in the row %s, so README must show it", row.Name)
		}
	}

	text, err := os.ReadFile(readmePage)
	must.OK(t, err)
	before, rest, begins := strings.Cut(string(text), figuresBegin)
	have, after, ends := strings.Cut(rest, figuresEnd)
	switch want := formatReadme(t, r); {
	case !begins || !ends:
		t.Errorf("%s has no place for the figures", readmePage)
	case *update:
		must.OK(t, os.WriteFile(readmePage, []byte(before+figuresBegin+want+figuresEnd+after), 0o644))
	case have != want:
		t.Errorf("%s has\n%s\nbut the published run gives\n%s", readmePage, have, want)
	}
}
