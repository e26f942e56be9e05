package report

import (
	"encoding/xml"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

func readStoredResults(t *testing.T) []*Result {
	t.Helper()
	results, err := Read("../results")
	must.OK(t, err)
	must.OK(t, checkAlike(results))
	return results
}

// TestWorstCaseIsTheWorst: no service keeps less of its unprotected rate than the one that the plot
// calls the worst case.
func TestWorstCaseIsTheWorst(t *testing.T) {
	results, worst := readStoredResults(t), headlines[len(headlines)-1]
	computeShare := func(h headline) (float64, bool) {
		ours, missing := h.findFigure(results, "colod")
		theirs, missingToo := h.findFigure(results, unprotectedSystem)
		return ours.Median / theirs.Median, missing+missingToo == ""
	}
	least, ok := computeShare(worst)
	if !ok || !strings.Contains(worst.label, "worst case") {
		t.Fatalf("the last headline must be the worst case, and have both rates: %+v", worst)
	}
	for _, r := range results {
		for _, c := range r.Cases {
			if share, ok := computeShare(headline{table: worst.table, row: c.Name, figure: worst.figure}); ok && share < least {
				t.Errorf("%s keeps %.2f of its unprotected rate, and %s %.2f: change the last headline", c.Name, share, worst.row, least)
			}
		}
	}
}

// TestCommittedPlot: the plot in the tree is that of the stored results.
func TestCommittedPlot(t *testing.T) {
	want, err := plotHeadlines(readStoredResults(t))
	must.OK(t, err)
	if len(want) != 1 || read(t, "../plots/headline.svg") != strings.TrimSpace(string(want[0].SVG)) {
		t.Error("headline.svg is not the plot of bench/results: run make bench-report")
	}
}

func TestLabelsFitTheirPanels(t *testing.T) {
	for _, h := range headlines {
		if lines := wrapText(makeTextStyle(titleSize, faintText), h.label, panelWidth); len(lines) > titleLines {
			t.Errorf("%q has more than %d lines in the plot: shorten it", lines, titleLines)
		}
	}
}

// TestPlotNamesWhatIsMissing: a system without a figure has words in place of its bar, and a
// headline that was not run has no panel.
func TestPlotNamesWhatIsMissing(t *testing.T) {
	h, dir := headlines[0], t.TempDir()
	figures := func(v float64) []Figure {
		return []Figure{{Name: h.figure, Unit: "ms", Better: "less", Median: v, Min: v, Max: v}}
	}
	must.OK(t, WriteAll(filepath.Join(dir, "REPORT.md"), []*Result{{Name: h.table, Table: 1, Cases: []Case{{Name: h.row, Systems: []System{
		{Name: "colod", Values: figures(1234)}, {Name: "QEMU", Values: figures(77), Failed: "no lab"},
	}}}}}))
	if text := read(t, filepath.Join(dir, "REPORT.md")); !strings.HasPrefix(text, "# Benchmarks of colod\n\n![") {
		t.Errorf("the report does not open with the plot:\n%s", text)
	}
	svg := read(t, filepath.Join(dir, "plots", "headline.svg"))
	must.OK(t, xml.Unmarshal([]byte(svg), new(struct{})))
	for text, want := range map[string]int{"1,234 ms": 1, "less is better": 1, hasFailed: 1, "77 ms": 0, notMeasured: 1, h.unprotected: 1} {
		if got := strings.Count(svg, ">"+text+"<"); got != want {
			t.Errorf("the plot has %q %d times, want %d", text, got, want)
		}
	}
}
