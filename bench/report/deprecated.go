package report

import (
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"math"
	"regexp"
	"strings"
)

// Fit fits the power law y = a x^b to the points with positive coordinates.
//
// Deprecated: Use [Line] on the logarithms.
func Fit(p []Point) (a, b, r2 float64, ok bool) {
	var x, y []float64
	for _, point := range p {
		if point.X > 0 && point.Y > 0 {
			x, y = append(x, math.Log(point.X)), append(y, math.Log(point.Y))
		}
	}
	if a, b, r2, ok = Line(x, y); ok {
		a = math.Exp(a)
	}
	return a, b, r2, ok
}

// HTML writes the report as one page that contains its plots.
//
// Deprecated: Use [WriteAll].
func HTML(w io.Writer, results []*Result) error {
	var b strings.Builder
	b.WriteString("<!DOCTYPE html>\n<meta charset=\"utf-8\">\n<title>Benchmarks of colod</title>\n")
	for _, r := range results {
		plots, err := r.Plots()
		if err != nil {
			return fmt.Errorf("plots of %s: %w", r.Name, err)
		}
		writeElements(&b, "h2", r.Title)
		if r.Quick {
			writeElements(&b, "p", "**A quick run: it only shows that the benchmark works.**")
		}
		writeElements(&b, "p", r.where())
		writeElements(&b, "p", r.How...)
		for _, g := range r.Goals {
			got := g.formatGot()
			if g.Unknown {
				got = "nothing"
			}
			writeElements(&b, "p", fmt.Sprintf("%s: wanted %s, measured %s, %s", g.Text, g.Bound(), got, g.verdict()))
		}
		for _, p := range plots {
			fmt.Fprintf(&b, "<img alt=\"%s\" src=\"data:image/svg+xml;base64,%s\">\n",
				html.EscapeString(p.Title), base64.StdEncoding.EncodeToString(p.SVG))
		}
		for _, c := range r.Cases {
			writeElements(&b, "h3", c.Name)
			b.WriteString("<table>\n<tr><th></th>\n")
			for _, s := range c.Systems {
				writeElements(&b, "th", s.Name)
			}
			for _, row := range c.rows() {
				b.WriteString("<tr>\n")
				writeElements(&b, "td", row...)
			}
			b.WriteString("</table>\n")
		}
		writeElements(&b, "p", r.Limits...)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

var boldMarkdown = regexp.MustCompile(`\*\*(.+?)\*\*`)

// writeElements writes one HTML element for each text.
func writeElements(b *strings.Builder, tag string, texts ...string) {
	for _, text := range texts {
		text = boldMarkdown.ReplaceAllString(html.EscapeString(text), "<strong>$1</strong>")
		fmt.Fprintf(b, "<%s>%s</%[1]s>\n", tag, text)
	}
}

func (g *Goal) verdict() string {
	if g.Reached {
		return "reached"
	}
	return "**missed**"
}
