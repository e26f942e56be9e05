package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/cmd/internal/cli/display"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/internal/util/termsafe"
)

// screen renders the view of colod top as text. It does no I/O, and top.go gives it the result of
// each poll. A point is a VM's activity in one interval, and becomes one column of a graph.
type screen struct {
	width, height  int // columns and lines; height 0: as many as it takes
	color, unicode bool

	site     *api.Overview
	vms      []api.PairStatus // of site
	err      error            // of the last poll; the data of earlier polls stay
	seen     time.Time        // last successful poll
	maxAge   time.Duration    // of data that counts as current; 0: no limit
	points   map[string][]api.Point
	causes   map[string]map[string]uint64
	selected string // name of a VM
}

// maxPoints is how many points of a VM the screen keeps: more than the widest graph shows.
const maxPoints = 900

// maxIssues is how many issues of the selected VM the screen shows. colod status has all.
const maxIssues = 2

// applyUpdate stores the result of a poll.
func (m *model) applyUpdate(l update) {
	m.err = l.err
	if l.err != nil {
		return
	}
	m.site, m.vms, m.seen = l.site, nil, l.at
	for _, g := range l.site.Guests {
		m.vms = append(m.vms, g.Status)
	}
	points := map[string][]api.Point{}
	for _, p := range m.vms {
		all := m.points[p.Pair]
		if l.moved[p.Pair] {
			all = nil
		}
		for _, pt := range l.series[p.Pair] {
			if n := len(all); n > 0 && pt.ID <= all[n-1].ID {
				all = nil // the daemon was restarted
			}
			all = append(all, pt)
		}
		points[p.Pair] = all[max(0, len(all)-maxPoints):]
	}
	m.points, m.causes = points, l.causes
	if m.want != "" && m.hasVM(m.want) {
		m.selected, m.want = m.want, ""
	}
	if !m.hasVM(m.selected) && len(m.vms) > 0 {
		m.selected = m.vms[0].Pair
	}
}

func (s *screen) hasVM(vm string) bool {
	return slices.ContainsFunc(s.vms, func(p api.PairStatus) bool { return p.Pair == vm })
}

// moveSelection selects the VM that is some rows below the selected one, or above it if by is
// negative.
func (s *screen) moveSelection(by int) {
	if len(s.vms) == 0 {
		return
	}
	i := slices.IndexFunc(s.vms, func(p api.PairStatus) bool { return p.Pair == s.selected })
	i = min(max(i+by, 0), len(s.vms)-1)
	s.selected = s.vms[i].Pair
}

// Colours, as SGR parameters (ECMA-48).
const (
	bold    = "1"
	faint   = "2"
	reverse = "7"
	red     = "31"
	green   = "32"
	yellow  = "33"
	cyan    = "36"
)

func (s *screen) paint(sgr, text string) string {
	if !s.color || text == "" {
		return text
	}
	return "\x1b[" + sgr + "m" + text + "\x1b[0m"
}

// fitText cuts or pads text to a width. A negative width aligns it to the right.
func fitText(text string, width int) string {
	w := max(width, -width)
	text = termsafe.Cut(termsafe.Line(text), w)
	pad := strings.Repeat(" ", w-termsafe.Width(text))
	if width < 0 {
		return pad + text
	}
	return text + pad
}

// render draws the whole screen. No line is wider than the width, and with a
// height there are no more lines.
func (s *screen) render(now time.Time) string {
	width := max(s.width, 20)
	var lines []string
	add := func(line string) { lines = append(lines, line) }
	head := "colod top"
	isOld := s.err != nil || s.maxAge > 0 && now.Sub(s.seen) > s.maxAge
	if isOld {
		head += "  lost contact"
	} else if s.site != nil {
		for _, h := range s.site.Hosts {
			head += "  " + h.Name + ": " + h.Verdict.Word
		}
		head += "  witness: " + s.site.WitnessVerdict.Word
	}
	clock := now.Format("15:04:05")
	add(s.paint(bold, fitText(head, width-len(clock)-1)+" "+clock))
	if isOld {
		for _, line := range s.explainLoss(now) {
			add(s.paint(red+";"+bold, fitText(line, width)))
		}
		plain := *s // an old "protected" must not be green
		plain.color = false
		s = &plain
	} else {
		add("")
	}
	if len(s.vms) == 0 {
		add(fitText("no VMs", width))
		if s.site != nil {
			for _, a := range display.ListAttention(s.site) {
				add(s.paint(chooseColor(a.Level), fitText(a.Subject+": "+a.Why, width)))
			}
		}
		return s.fitHeight(lines, width)
	}
	// At least the detail's lines stay free; of many VMs those around the selected one are shown.
	rows := len(s.vms)
	if s.height > 0 {
		rows = min(rows, max(1, s.height-20), max(1, s.height-4))
	}
	at := max(0, slices.IndexFunc(s.vms, func(p api.PairStatus) bool { return p.Pair == s.selected }))
	first := min(max(0, at-rows/2), len(s.vms)-rows)
	stateWidth := 13
	for i := range s.vms {
		stateWidth = max(stateWidth, len(s.vms[i].Verdict.Word))
	}
	nameWidth := max(8, min(24, width-56-stateWidth))
	stateWidth = min(stateWidth, width-nameWidth-1)
	add(s.paint(faint, fitText(fitText("VM", nameWidth)+" "+fitText("STATE", stateWidth)+" PRIMARY   MODE     FRAMES/s    DELAY    PAUSE LINK B/s", width)))
	for i := first; i < first+rows; i++ {
		add(s.renderRow(&s.vms[i], nameWidth, stateWidth, width, i == at))
	}
	if rows < len(s.vms) {
		add(s.paint(faint, fitText(fmt.Sprintf("VMs %d to %d of %d", first+1, first+rows, len(s.vms)), width)))
	}
	add("")
	lines = append(lines, s.renderDetail(&s.vms[at], width)...)
	return s.fitHeight(lines, width)
}

// explainLoss says how old the data is, why, and which other hosts show the site.
func (s *screen) explainLoss(now time.Time) []string {
	lines := []string{fmt.Sprintf("colod has not answered since %s. Everything below is %s old.", s.seen.Format("15:04:05"), now.Sub(s.seen).Truncate(time.Second))}
	if s.err != nil {
		lines = append(lines, s.err.Error())
	}
	var others []string
	for _, h := range s.site.Hosts {
		if h.Name != s.site.Node && h.Up {
			others = append(others, h.Name)
		}
	}
	if len(others) > 0 {
		lines = append(lines, "colod top on host "+strings.Join(others, " or ")+" shows the same site.")
	}
	return lines
}

// fitHeight cuts or pads the lines to the height, and adds the line of keys.
func (s *screen) fitHeight(lines []string, width int) string {
	if s.height == 0 {
		for i, l := range lines {
			lines[i] = strings.TrimRight(l, " ")
		}
		return strings.Join(lines, "\n") + "\n"
	}
	if s.height == 1 {
		return lines[0]
	}
	body := s.height - 1
	lines = lines[:min(len(lines), body)]
	for len(lines) < body {
		lines = append(lines, "")
	}
	return strings.Join(append(lines, s.paint(faint, fitText("up/down select a VM   q quit", width))), "\n")
}

func (s *screen) renderRow(p *api.PairStatus, nameWidth, stateWidth, width int, selected bool) string {
	var frames, link float64
	delay, stop := "-", "-"
	if last, ok := s.last(p.Pair); ok {
		frames, link = last.Frames, last.LinkIn+last.LinkOut
		if last.DelayP99 > 0 {
			delay = formatMicros(last.DelayP99)
		}
	}
	if pts := s.points[p.Pair]; len(pts) > 0 {
		for _, pt := range pts[max(0, len(pts)-60):] { // of the last minute
			if pt.StopP50 > 0 {
				stop = formatMicros(pt.StopP50 * 1000)
			}
		}
	}
	state := s.paint(chooseColor(p.Verdict.Level), fitText(p.Verdict.Word, stateWidth))
	if selected && s.color {
		state = fitText(p.Verdict.Word, stateWidth)
	}
	mark := fitText(p.Pair, nameWidth)
	rest := fmt.Sprintf(" %s %s %s %s %s %s", fitText(cmp.Or(p.Speaker, "-"), 9), fitText(p.Mode, 8), fitText(formatAmount(frames), -8), fitText(delay, -8), fitText(stop, -8), fitText(formatAmount(link), -8))
	if room := max(0, width-nameWidth-1-stateWidth); termsafe.Width(rest) > room {
		rest = fitText(rest, room)
	}
	line := mark + " " + state + rest
	if selected {
		return s.paint(reverse, line)
	}
	return line
}

func (s *screen) last(vm string) (api.Point, bool) {
	pts := s.points[vm]
	if len(pts) == 0 {
		return api.Point{}, false
	}
	return pts[len(pts)-1], true
}

func chooseColor(level verdict.Level) string {
	return cmp.Or(map[verdict.Level]string{verdict.OK: green, verdict.Off: faint, verdict.Notice: cyan, verdict.Critical: red}[level], yellow)
}

// renderDetail draws the verdict, the graphs and the divergences of the selected VM.
func (s *screen) renderDetail(p *api.PairStatus, width int) []string {
	v := p.Verdict
	title := fmt.Sprintf("%s: primary %s, secondary %s, generation %d", p.Pair, display.OrNone(p.Speaker), display.OrNone(display.FindSecondary(p)), p.Generation)
	lines := []string{s.paint(bold, fitText(title, width))}
	for _, issue := range append([]verdict.Issue{{Level: v.Level, Why: v.Why}}, v.Issues[:min(len(v.Issues), maxIssues)]...) {
		first, rest := issue.Why, ""
		if cut := strings.LastIndexByte(first[:min(width, len(first))], ' '); len(first) > width && cut > 0 {
			first, rest = first[:cut], first[cut+1:]
		}
		if lines = append(lines, s.paint(chooseColor(issue.Level), fitText(first, width))); rest != "" {
			lines = append(lines, s.paint(chooseColor(issue.Level), fitText(rest, width)))
		}
	}
	for _, line := range display.FormatCopies(p) {
		lines = append(lines, s.paint(cyan, fitText(line, width)))
	}
	lines = append(lines, "")
	pts := s.points[p.Pair]
	graph := func(name string, value func(api.Point) float64, show func(float64) string) {
		room := min(max(width-33, 5), 120)
		vals := make([]float64, 0, room)
		for _, pt := range pts[max(0, len(pts)-room):] {
			vals = append(vals, value(pt))
		}
		now, top := 0.0, 0.0
		for _, v := range vals {
			now, top = v, max(top, v)
		}
		lines = append(lines, fitText(name, 13)+s.paint(cyan, s.renderSparkline(vals, room))+fitText(show(now), -9)+s.paint(faint, fitText(" max "+show(top), max(0, min(11, width-22-room)))))
	}
	us := func(v float64) string {
		if v == 0 {
			return "-"
		}
		return formatMicros(v)
	}
	graph("frames/s", func(p api.Point) float64 { return p.Frames }, formatAmount)
	graph("delay p99", func(p api.Point) float64 { return p.DelayP99 }, us)
	graph("pause", func(p api.Point) float64 { return p.StopMax * 1000 }, us)
	graph("checkpoints", func(p api.Point) float64 { return float64(p.Checkpoints) }, formatAmount)
	graph("link out B/s", func(p api.Point) float64 { return p.LinkOut }, formatAmount)
	graph("link in B/s", func(p api.Point) float64 { return p.LinkIn }, formatAmount)
	lines = append(lines, "")
	by := report.NameCounts(s.causes[p.Pair])
	if len(by) == 0 {
		by = p.Divergences.ByReason // no reports are written
	}
	lines = append(lines, s.renderBars("divergences", by, width)...)
	lines = append(lines, fitText("checkpoints: "+display.OrNone(display.FormatCounts(p.Checkpoints.Reasons)), width))
	return lines
}

// renderBars draws the three greatest counts as bars, and sums up the rest.
func (s *screen) renderBars(title string, by map[string]uint64, width int) []string {
	keys := slices.SortedFunc(maps.Keys(by), func(a, b string) int { return cmp.Or(cmp.Compare(by[b], by[a]), cmp.Compare(a, b)) })
	if len(keys) == 0 {
		return []string{fitText(title+": none", width)}
	}
	const shown = 3
	var lines []string
	label := 20
	for _, k := range keys[:min(len(keys), shown)] {
		label = max(label, min(len(k)+1, width-13-9-2-10)) // a long name leaves ten columns for the bar
	}
	room := max(width-13-label-9-2, 3)
	full := "#"
	if s.unicode {
		full = "█"
	}
	for i, k := range keys[:min(len(keys), shown)] {
		name := ""
		if i == 0 {
			name = title
		}
		n := int(float64(room) * float64(by[k]) / float64(by[keys[0]]))
		lines = append(lines, fitText(name, 13)+fitText(k, label)+fitText(fmt.Sprint(by[k]), -9)+"  "+s.paint(yellow, strings.Repeat(full, max(n, 1))))
	}
	if more := keys[min(len(keys), shown):]; len(more) > 0 {
		var n uint64
		for _, k := range more {
			n += by[k]
		}
		lines = append(lines, fitText("", 13)+fitText(fmt.Sprintf("%d more", len(more)), label)+fitText(fmt.Sprint(n), -9))
	}
	return lines
}

var (
	sparkUnicode = []rune(" ▁▂▃▄▅▆▇█")
	sparkASCII   = []rune(" .:-=+*%#")
)

// renderSparkline draws values in room columns, the newest at the right, scaled to the greatest.
func (s *screen) renderSparkline(vals []float64, room int) string {
	ramp := sparkASCII
	if s.unicode {
		ramp = sparkUnicode
	}
	top := 0.0
	for _, v := range vals {
		top = max(top, v)
	}
	var b strings.Builder
	b.WriteString(strings.Repeat(" ", max(0, room-len(vals))))
	for _, v := range vals[max(0, len(vals)-room):] {
		i := 0
		if v > 0 && top > 0 {
			i = min(1+int(v/top*float64(len(ramp)-2)+0.5), len(ramp)-1)
		}
		b.WriteRune(ramp[i])
	}
	return b.String()
}

// formatAmount writes a number in at most 7 columns, with decimal prefixes.
func formatAmount(v float64) string {
	for _, p := range []struct {
		unit string
		size float64
	}{{"G", 1e9}, {"M", 1e6}, {"k", 1e3}} {
		if v >= 10*p.size {
			return fmt.Sprintf("%.0f%s", v/p.size, p.unit)
		}
		if v >= p.size {
			return fmt.Sprintf("%.1f%s", v/p.size, p.unit)
		}
	}
	return fmt.Sprintf("%.0f", v)
}

// formatMicros writes microseconds as us, ms or s.
func formatMicros(v float64) string {
	switch {
	case v >= 10e6:
		return fmt.Sprintf("%.0f s", v/1e6)
	case v >= 1e6:
		return fmt.Sprintf("%.1f s", v/1e6)
	case v >= 10e3:
		return fmt.Sprintf("%.0f ms", v/1e3)
	case v >= 1e3:
		return fmt.Sprintf("%.1f ms", v/1e3)
	}
	return fmt.Sprintf("%.0f us", v)
}
