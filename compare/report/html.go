package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"
)

//go:embed report.css
var styleSheet string

// Bounds of the HTML page. With them it stays well below 5 MiB.
const (
	detailBudget = 2 << 20 // bytes
	mostCauses   = 50
	mostDetails  = 10 // reports of each cause
	dumpLines    = 16
	buckets      = 96 // of the timeline
)

// WriteHTML writes reports as one page that needs nothing else: no script, no other file, no
// network. It begins with the verdict, a sentence on what protection costs the VM
// (Summary.Verdict). For each cause, it then shows what to do and the newest responses that
// differed.
func WriteHTML(w io.Writer, all []*Report, s *Summary) error {
	p := &page{}
	p.b.WriteString("<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n")
	p.b.WriteString(`<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'">` + "\n")
	p.b.WriteString(`<meta name="viewport" content="width=device-width, initial-scale=1"><meta name="referrer" content="no-referrer">` + "\n")
	p.f("<title>colod: divergences of %s</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>", s.VM)
	p.b.WriteString(styleSheet)
	p.b.WriteString("</style></head><body>\n")
	p.f("<h1>Divergences of VM %s</h1>\n<div class=\"verdict\"><p><b>%s</b></p>\n", s.VM, s.Verdict)
	for _, gap := range s.Gaps {
		p.f("<p class=\"warn\">%s</p>\n", gap)
	}
	if s.Reports == 0 {
		p.b.WriteString("<p>No divergence has a report in this time.</p></div></body></html>\n")
		_, err := io.WriteString(w, p.b.String())
		return err
	}
	best, example := s.findBestStep()
	p.writeStep("What would help most: ", best)
	p.writeExcerpt(example)
	p.b.WriteString("</div>\n")
	p.f("<p class=\"lead\">%s to %s UTC (%s): <b>%s</b> divergences. Clients waited <b>%s</b> for them, of which the VM was paused for %s. "+
		"The verdict also counts the checkpoints that had other causes.",
		s.From.UTC().Format(stamp), s.To.UTC().Format(stamp), s.span(), fmt.Sprint(s.Total.Count),
		length(s.Total.lostMS()), length(s.Total.StopMS))
	if len(s.LeftOut) > 0 {
		p.f(" Without a report, and so not in these figures: %s.", countWords(s.LeftOut))
	}
	s = s.rankForPeople()
	p.f("</p>\n<p class=\"note\">A divergence is a response that differs between the VM's two copies, and costs a checkpoint. %s %s</p>\n", s.explainSavings(), s.explainRanking())
	rank := ranks(s)
	p.timeline(all, s, rank)
	p.rules(s)
	p.causes(all, s, rank)
	note := ShapeNote
	if slices.ContainsFunc(all, func(r *Report) bool { return r.isRevealed }) {
		note = "This page shows what the VM sent, which may include passwords."
	}
	p.f("<footer>%s Addresses and the clients' requests are shown, those without their values. colod report list has every divergence.</footer></body></html>\n", note)
	_, err := io.WriteString(w, p.b.String())
	return err
}

type page struct{ b strings.Builder }

// f writes a format of HTML whose arguments are text: each is made harmless.
func (p *page) f(format string, args ...string) {
	safe := make([]any, len(args))
	for i, a := range args {
		safe[i] = html.EscapeString(Clean(a, 2*maxText))
	}
	fmt.Fprintf(&p.b, format, safe...)
}

// hues are the CSS classes that colour the most costly causes. All other causes share the last
// class.
var hues = []string{"c0", "c1", "c2", "c3", "c4", "c5"}

// hue is the colour of the cause that is at place i of a summary.
func hue(i int) string { return hues[min(i, len(hues)-1)] }

// ranks are the places of the causes in s.
func ranks(s *Summary) map[causeKey]int {
	places := make(map[causeKey]int, len(s.Causes))
	for i := range s.Causes {
		places[s.Causes[i].key] = i
	}
	return places
}

// timeline draws how many divergences there were when, stacked by cause.
func (p *page) timeline(all []*Report, s *Summary, rank map[causeKey]int) {
	span := s.To.Sub(s.From)
	if len(all) == 0 || span <= 0 {
		return
	}
	var counts [buckets]map[string]int
	var totals [buckets]int
	most := 1
	for _, r := range all {
		i := min(int(int64(r.Time.Sub(s.From))*buckets/int64(span+1)), buckets-1)
		if i < 0 {
			continue
		}
		if counts[i] == nil {
			counts[i] = map[string]int{}
		}
		counts[i][hue(rank[r.causeKey()])]++
		totals[i]++
		most = max(most, totals[i])
	}
	top := []string{fmt.Sprint(most), length(float64((span / buckets).Microseconds()) / 1000)}
	p.f("<h2>Timeline</h2>\n<p class=\"scale\">The highest bar is %s divergences in %s.</p>\n", top...)
	p.f("<svg viewBox=\"0 0 960 102\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"divergences over time, at most %s in %s\">\n", top...)
	for i := range counts {
		y := 100.0
		for _, h := range hues {
			n := counts[i][h]
			if n == 0 {
				continue
			}
			height := 100 * float64(n) / float64(most)
			y -= height
			fmt.Fprintf(&p.b, `<rect class="%s" x="%d" y="%.1f" width="9" height="%.1f"/>`, h, i*10, y, height)
		}
	}
	p.f("\n<line x1=\"0\" y1=\"101\" x2=\"960\" y2=\"101\"/></svg>\n<p class=\"scale\"><span>%s</span><span>%s</span></p>\n", s.From.UTC().Format(stamp), s.To.UTC().Format(stamp))
}

func (p *page) writeStep(lead string, s step) {
	p.f("<p><b>%s</b>%s</p>\n", lead, s.text)
	if s.command != "" {
		fmt.Fprintf(&p.b, "<code>%s</code>\n", html.EscapeString(Clean(s.command, MaxRecord)))
		p.f("<p class=\"warn\">Risk: %s.</p>\n", s.risk)
	}
}

// causes writes a section for each cause, the most costly first.
func (p *page) causes(all []*Report, s *Summary, rank map[causeKey]int) {
	newest := make([][]*Report, len(s.Causes))
	for _, r := range slices.Backward(all) {
		if i := rank[r.causeKey()]; len(newest[i]) < mostDetails-1 && r != s.Causes[i].example {
			newest[i] = append(newest[i], r)
		}
	}
	for i := range min(len(s.Causes), mostCauses) {
		c, rate := &s.Causes[i], ""
		if s.Total.hasRate() {
			rate = fmt.Sprintf("%.1f per hour", c.Cost.PerHour.Count)
		}
		p.f("<section><h2><i class=\"%s\"></i>%s</h2>\n<p class=\"lead\"><b>%s</b> of the divergences%s, on %s. Clients waited <b>%s</b>.</p>\n",
			hue(i), c.Cause.words(maxText), fmt.Sprint(c.Cost.Count), in(rate), strings.Join(clean(c.Flows, 60), ", "), length(c.Cost.lostMS()))
		if len(c.Requests) > 0 {
			p.f("<p>After these requests: <b>%s</b></p>\n", strings.Join(clean(c.Requests, 160), ", "))
		}
		for _, step := range s.listSteps(c) {
			p.writeStep("", step)
		}
		if p.b.Len() < detailBudget {
			p.detail(c.example, true)
		}
		if len(newest[i]) > 0 && p.b.Len() < detailBudget/2 {
			p.b.WriteString("<details><summary>More examples</summary>\n")
			for _, r := range newest[i] {
				p.detail(r, false)
			}
			p.b.WriteString("</details>")
		}
		p.b.WriteString("</section>\n")
	}
	if n := len(s.Causes) - mostCauses; n > 0 {
		p.f("<p class=\"note\">%s further causes cost less.</p>\n", fmt.Sprint(n))
	}
}

// clean cuts each of the words to n bytes.
func clean(words []string, n int) []string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = Clean(w, n)
	}
	return out
}

func (p *page) rules(s *Summary) {
	for _, r := range s.Rules {
		p.f("<p class=\"warn\">Tolerance <b>%s</b>: %s divergences followed what it hid, such as report %s. It may hide too much.</p>\n", r.Rule,
			fmt.Sprint(r.Followed), fmt.Sprint(r.Sample))
	}
}

func (p *page) detail(r *Report, open bool) {
	p.f("<details%s><summary><b>%s</b> <span>report %s, %s UTC</span></summary>\n<p class=\"note\">%s</p>\n",
		map[bool]string{true: " open"}[open], cmp.Or(r.showRequest(), r.Flow.where()), r.name(), r.Time.UTC().Format(stamp), r.Flow.Text+in(r.Card))
	if r.Unpacked != nil {
		p.f("<p class=\"note\">Body: %s</p>", unpackedNote)
	}
	switch b := r.showBytes(); {
	case b == nil || len(b.Primary)+len(b.Secondary) == 0:
		p.f("<p class=\"note\">There are no bytes to show. The output had waited for %s.</p>\n", us(r.Timing.HeldUS))
	case b.isText():
		p.writeSides(b, splitSides(b))
	default:
		p.dump(b, dump(b, dumpLines))
	}
	p.b.WriteString("</details>\n")
}

// writeExcerpt writes the first lines that differ in a report, which may be nil.
func (p *page) writeExcerpt(r *Report) {
	switch b := r.showExcerpt(); {
	case b == nil:
	case b.isText():
		p.writeSides(b, listDifferentRows(b, leadLines))
	default:
		p.dump(b, dumpDifferent(b, leadLines))
	}
}

// explainHiding writes why the page lacks the real bytes, if it does.
func (p *page) explainHiding(b *Bytes) {
	if note := b.explainHiding(); note != "" {
		p.f("<p class=\"note\">Bytes: %s</p>", note)
	}
}

// writeSides writes text beside text, with the words marked that differ.
func (p *page) writeSides(b *Bytes, rows [][2]textLine) {
	p.explainHiding(b)
	p.b.WriteString("<table><tr><th>Primary<th>Secondary")
	for _, row := range rows {
		p.b.WriteString("\n<tr>")
		for _, l := range row {
			p.b.WriteString("<td>")
			p.writeMarked(len(l.text), func(i int) (string, bool) { return string(l.text[i : i+1]), l.marks[i] == '^' })
		}
		p.b.WriteString("</tr>")
	}
	p.b.WriteString("</table>\n")
}

// writeMarked writes n pieces of text, and marks those that differ.
func (p *page) writeMarked(n int, piece func(int) (text string, differs bool)) {
	on := false
	for i := range n {
		text, differs := piece(i)
		if differs != on {
			p.b.WriteString(map[bool]string{true: "<mark>", false: "</mark>"}[differs])
		}
		on = differs
		p.b.WriteString(html.EscapeString(text))
	}
	if on {
		p.b.WriteString("</mark>")
	}
}

// dump writes both sides beside each other, with what differs marked.
func (p *page) dump(b *Bytes, lines []dumpLine) {
	if len(lines) == 0 {
		return
	}
	p.explainHiding(b)
	p.b.WriteString("<pre><b>        primary" + strings.Repeat(" ", 3*dumpWidth+dumpWidth-5) + "secondary</b>\n")
	for _, l := range lines {
		if l.Skipped > 0 {
			fmt.Fprintf(&p.b, "        ... %d lines alike\n", l.Skipped)
		}
		if l.Primary == nil {
			continue
		}
		fmt.Fprintf(&p.b, "%+6d  ", l.Offset)
		p.side(l.Primary)
		p.b.WriteString("  ")
		p.side(l.Secondary)
		p.b.WriteByte('\n')
	}
	p.b.WriteString("</pre>\n")
}

func (p *page) side(side []dumpByte) {
	p.writeMarked(len(side), func(i int) (string, bool) { return side[i].hex() + " ", side[i].Differs })
	p.writeMarked(len(side), func(i int) (string, bool) { return string(rune(side[i].text())), side[i].Differs })
}
