package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// This file writes the benchmarks' results as Markdown. A Result has cases, a case has systems, and
// a system has figures (report.go).

// intro says what all figures have in common.
const intro = "Written by `make bench-full`. Values are medians, with the lowest and the highest in brackets. There are three rounds, unless a table says otherwise. " +
	"[benchmarks.md](../docs/dev/benchmarks.md) says how to repeat them, and what bounds them."

// leastRounds is how many rounds a ratio needs. With fewer, the machine's spread cannot be seen.
const leastRounds = 3

// Markdown is the report of some results, without plots.
func Markdown(results []*Result) string {
	return markdown(results, "", nil) + formatBaseCheck(results)
}

// markdown is the report of all results. It opens with the pictures of opening, and refers to
// them as dir/NAME.
func markdown(results []*Result, dir string, opening []Plot) string {
	var b strings.Builder
	b.WriteString("# Benchmarks of colod\n\n")
	for _, p := range opening {
		fmt.Fprintf(&b, "![%s](%s/%s)\n\n", p.Title, dir, p.Name)
	}
	b.WriteString(intro + "\n")
	if len(results) == 0 {
		return b.String() + "\nThere are no results yet.\n"
	}
	results = sortByTable(results)
	if results[0].Quick {
		b.WriteString("\n**A quick run, with smaller amounts than the text says: it shows that the benchmark works and no more.**\n")
	}
	// A part that was repeated has its own time. The longest is that of the whole run.
	whole := slices.MaxFunc(results, func(a, b *Result) int { return cmp.Compare(a.Seconds, b.Seconds) })
	b.WriteString("\n" + whole.where() + "\n")
	for _, r := range results {
		for _, p := range r.Preface {
			b.WriteString("\n" + p + "\n")
		}
	}
	writeMissedGoals(&b, results)
	for _, r := range results {
		r.markdown(&b)
	}
	return b.String()
}

func sortByTable(results []*Result) []*Result {
	return slices.SortedStableFunc(slices.Values(results), func(a, b *Result) int { return a.Table - b.Table })
}

// anchor is a heading's name in a link, as the usual viewers make it.
func anchor(title string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case c == ' ':
			return '-'
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '-', c == '_':
			return c
		}
		return -1
	}, strings.ToLower(title))
}

// formatUnit returns a unit as the report spells it. Some results store microseconds as "us".
func formatUnit(unit string) string {
	if unit == "us" {
		return "µs"
	}
	return unit
}

// where says when and on what the result was measured.
func (r *Result) where() string {
	return fmt.Sprintf("%s, %s s; %s; load %.1f before, %.1f after.",
		r.Start.UTC().Format("2006-01-02 15:04 UTC"), number(math.Round(r.Seconds)), r.Machine.Describe(), r.Machine.LoadFrom, r.Machine.LoadTo)
}

// Describe names the machine and the programs.
func (m *Machine) Describe() string {
	kind := "machine"
	if m.Virtual {
		kind = "virtual machine"
	}
	return fmt.Sprintf("%s with %d CPUs (%s), %.1f GiB; Linux %s, %s, QEMU %s, colod %s",
		kind, m.CPUs, m.CPU, float64(m.Memory)/(1<<30), m.Kernel, m.Go, m.QEMU, m.Revision)
}

func (r *Result) markdown(b *strings.Builder) {
	fmt.Fprintf(b, "\n## %s\n\n", r.Title)
	if r.Rounds > 0 {
		fmt.Fprintf(b, "Rounds: %d.\n\n", r.Rounds)
	}
	for _, p := range r.How {
		b.WriteString(p + "\n\n")
	}
	if r.Table > 0 {
		r.writeTable(b)
		r.writeReachedGoals(b)
		return
	}
	for _, c := range r.Cases {
		fmt.Fprintf(b, "### %s\n\n| |", c.Name)
		for _, s := range c.Systems {
			fmt.Fprintf(b, " %s |", s.Name)
		}
		b.WriteString("\n|---|" + strings.Repeat("---|", len(c.Systems)) + "\n")
		for _, row := range c.rows() {
			b.WriteString("| " + strings.Join(row, " | ") + " |\n")
		}
		b.WriteByte('\n')
	}
	if len(r.Limits) > 0 {
		b.WriteString("What the figures do not say:\n\n")
		for _, p := range r.Limits {
			b.WriteString("- " + p + "\n")
		}
	}
	r.writeReachedGoals(b)
}

// rows are the lines of a case's table: the figure, and what each system has of it.
func (c *Case) rows() [][]string {
	var names []string
	units := map[string]string{}
	for _, s := range c.Systems {
		for _, f := range s.Values {
			if _, ok := units[f.Name]; !ok {
				names = append(names, f.Name)
				units[f.Name] = formatUnit(f.Unit)
			}
		}
	}
	var out [][]string
	for _, n := range names {
		head := n
		if units[n] != "" {
			head += ", " + units[n]
		}
		row := []string{head}
		for _, s := range c.Systems {
			row = append(row, s.cell(n))
		}
		out = append(out, row)
	}
	return out
}

func (s *System) cell(name string) string {
	for _, f := range s.Values {
		if f.Name != name {
			continue
		}
		t := f.FormatRange()
		if f.P99 != nil {
			t += fmt.Sprintf(" p99 %s", number(*f.P99))
		}
		if f.Ratio != 0 && len(f.RatioRounds) >= leastRounds {
			t += fmt.Sprintf(" = **%s** x", number(f.Ratio))
		}
		return t
	}
	return ""
}

// number writes a figure as the report shows it.
func number(v float64) string { return groupThousands(formatDigits(v)) }

// groupThousands puts commas into the whole part of a number.
func groupThousands(text string) string {
	whole, _, _ := strings.Cut(text, ".")
	if strings.Contains(whole, "e") { // such as 1e-05
		return text
	}
	for i := len(whole) - 3; i > 0 && text[i-1] != '-' && text[i-1] != '+'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// formatDigits writes three significant digits, or all digits before the point.
func formatDigits(v float64) string {
	a := math.Abs(v)
	switch {
	case a == 0:
		return "0"
	case a >= 100 || a == math.Trunc(a):
		return fmt.Sprintf("%.0f", v)
	case a >= 10:
		return fmt.Sprintf("%.1f", v)
	case a >= 1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
