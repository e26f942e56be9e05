package passes

import (
	"fmt"
	"slices"
	"strings"

	"colod/bench/report"
)

// This file shows a run of the headline benchmark as a table and as a plot. A pass measures each
// row once for each system, and is disturbed if other programs were busy meanwhile (passes.go). The
// peers are the systems with which colod is compared. A verdict says whether another run would give
// the same figure.

// FormatTable returns the results as Markdown. earlier is the run before, or nil.
func (r *Run) FormatTable(earlier *Run) string {
	if !r.isRepetitionOf(earlier) {
		earlier = &Run{}
	}
	ours, peers := r.Systems[0], r.Systems[1:]
	heads := slices.Concat([]string{""}, r.Systems)
	for _, peer := range peers {
		heads = append(heads, ours+", of "+peer)
	}
	heads = append(heads, fmt.Sprintf("within %.0f %%", 100*Tolerance))

	var b strings.Builder
	writeLine := func(cells []string) { b.WriteString("| " + strings.Join(cells, " | ") + " |\n") }
	writeLine(heads)
	writeLine(slices.Repeat([]string{"---"}, len(heads)))
	for _, row := range r.Rows {
		cells := []string{row.Title + ", " + row.Unit}
		for _, system := range r.Systems {
			cells = append(cells, r.formatCell(row.Name, system))
		}
		for _, peer := range peers {
			cells = append(cells, formatValues(r.listRatios(row.Name, peer)))
		}
		writeLine(append(cells, r.formatVerdict(row.Name, earlier)))
	}
	fmt.Fprintf(&b, "\n%s Values are medians, with the lowest and the highest in brackets. Each ratio is taken within a pass.\n", r.describePasses())
	if len(earlier.Passes) > 0 {
		fmt.Fprintf(&b, "The figures are also checked against the run of %s.\n", earlier.formatStart())
	}
	if r.Base != "" {
		fmt.Fprintf(&b, "The base is %s.\n", r.Base)
	}
	fmt.Fprintf(&b, "\n%s, %.0f s; %s.\n", r.formatStart(), r.Seconds, r.Machine.Describe())
	if failures := r.ListFailures(); len(failures) > 0 {
		b.WriteString("\nFailures:\n\n- `" + strings.Join(failures, "`\n- `") + "`\n")
	}
	return b.String()
}

func (r *Run) formatStart() string { return r.Start.UTC().Format("2006-01-02 15:04 UTC") }

func formatValues(values []float64) string {
	if len(values) == 0 {
		return ""
	}
	return report.Summarize(values).FormatRange()
}

func (r *Run) formatCell(row, system string) string {
	text := formatValues(r.listValues(row, system))
	if r.hasFailed(row, system) {
		return strings.TrimSpace(text + " **failed**")
	}
	return text
}

func (r *Run) hasFailed(row, system string) bool {
	return slices.ContainsFunc(r.Passes, func(p Pass) bool { return p.Failures[row][system] != "" })
}

// formatVerdict judges a row's ratios, or the first system's own values if the row has no ratio.
func (r *Run) formatVerdict(row string, earlier *Run) string {
	var doubts []string
	judged, hasTooFew := false, false
	check := func(figure string, values, before []float64) {
		judged = true
		switch judge(values, before) {
		case tooFew:
			hasTooFew = true
		case scatters:
			doubts = append(doubts, figure)
		case differs:
			doubts = append(doubts, fmt.Sprintf("%s (%.3g in the run before)", figure, report.Median(before)))
		}
	}
	for _, peer := range r.Systems[1:] {
		if ratios := r.listRatios(row, peer); len(ratios) > 0 {
			check("of "+peer, ratios, earlier.listRatios(row, peer))
		}
	}
	if ours := r.Systems[0]; !judged {
		check(ours, r.listValues(row, ours), earlier.listValues(row, ours))
	}
	switch {
	case len(doubts) > 0:
		return "**does not repeat**: " + strings.Join(doubts, ", ")
	case hasTooFew:
		return "too few passes"
	}
	return "repeats"
}

// describePasses says how many passes count, and warns if some of them were disturbed.
func (r *Run) describePasses() string {
	chosen := r.choosePasses()
	text := fmt.Sprintf("Passes: %d", len(chosen))
	if left := len(r.Passes) - len(chosen); left > 0 {
		text += fmt.Sprintf(", and %d more that other programs disturbed", left)
	}
	if n := countDisturbed(chosen); n > 0 {
		return fmt.Sprintf("%s. **Do not quote these figures:** other programs disturbed %d of the passes that count, and used up to %.2f processors.",
			text, n, chosen[len(chosen)-1].Others)
	}
	return text + "."
}

// Plot returns an SVG with a panel for each row.
func (r *Run) Plot() ([]byte, error) {
	var panels []report.Panel
	for _, row := range r.Rows {
		panel := report.Panel{Title: row.Title}
		for _, system := range r.Systems {
			bar := report.Bar{Label: system}
			switch values := r.listValues(row.Name, system); {
			case len(values) > 0:
				bar.Figure = report.Summarize(values)
				bar.Figure.Unit, bar.Figure.Better = row.Unit, row.Better
			case r.hasFailed(row.Name, system):
				bar.Missing = "failed"
			default:
				bar.Missing = "does not apply"
			}
			panel.Bars = append(panel.Bars, bar)
		}
		panels = append(panels, panel)
	}
	return report.PlotPanels(panels, strings.ReplaceAll(r.describePasses(), "**", ""))
}
