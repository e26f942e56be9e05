package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/cli/display"
	"colod/internal/util/termsafe"
)

// screen renders the view as text. It does no I/O.
type screen struct {
	width, height  int // columns and lines; height 0: as many as it takes
	color, unicode bool

	status   *api.NodeStatus
	err      error     // of the last poll; the data of earlier polls stay
	seen     time.Time // last successful poll
	points   map[string][]api.Point
	causes   map[string]map[string]uint64
	selected string // name of a pair
}

// maxPoints is how many points of a pair the screen keeps: more than the widest graph shows.
const maxPoints = 900

// applyUpdate stores the result of a poll.
func (m *model) applyUpdate(l update) {
	m.err = l.err
	if l.err != nil {
		return
	}
	m.status, m.seen = l.status, time.Now()
	points := map[string][]api.Point{}
	for _, p := range l.status.Pairs {
		all := m.points[p.Pair]
		for _, pt := range l.series[p.Pair] {
			if n := len(all); n > 0 && pt.ID <= all[n-1].ID {
				all = nil // the daemon was restarted
			}
			all = append(all, pt)
		}
		points[p.Pair] = all[max(0, len(all)-maxPoints):]
	}
	m.points, m.causes = points, l.causes
	if m.want != "" && m.hasPair(m.want) {
		m.selected, m.want = m.want, ""
	}
	if !m.hasPair(m.selected) && len(l.status.Pairs) > 0 {
		m.selected = l.status.Pairs[0].Pair
	}
}

func (s *screen) hasPair(pair string) bool {
	return s.status != nil && slices.ContainsFunc(s.status.Pairs, func(p api.PairStatus) bool { return p.Pair == pair })
}

// moveSelection selects the pair that is some rows below the selected one, or above it if by is
// negative.
func (s *screen) moveSelection(by int) {
	if s.status == nil || len(s.status.Pairs) == 0 {
		return
	}
	i := slices.IndexFunc(s.status.Pairs, func(p api.PairStatus) bool { return p.Pair == s.selected })
	i = min(max(i+by, 0), len(s.status.Pairs)-1)
	s.selected = s.status.Pairs[i].Pair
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
	if st := s.status; st != nil {
		head += fmt.Sprintf("  node %s  %s  up %s", st.Node, st.Version, display.FormatAge(st.Since))
	}
	clock := now.Format("15:04:05")
	add(s.paint(bold, fitText(head, width-len(clock)-1)+" "+clock))
	if s.err != nil {
		add(s.paint(red+";"+bold, fitText(fmt.Sprintf("not answering since %s: %v", s.seen.Format("15:04:05"), s.err), width)))
	} else {
		add("")
	}
	if s.status == nil || len(s.status.Pairs) == 0 {
		add(fitText("no pairs", width))
		if s.status != nil {
			for _, line := range display.FormatFailedParts(s.status.Supervision) {
				add(s.paint(red, fitText(line, width)))
			}
		}
		return s.fitHeight(lines, width)
	}
	// At least the detail's lines stay free; of many pairs those around the selected one are shown.
	rows := len(s.status.Pairs)
	if s.height > 0 {
		rows = min(rows, max(1, s.height-20), max(1, s.height-4))
	}
	at := max(0, slices.IndexFunc(s.status.Pairs, func(p api.PairStatus) bool { return p.Pair == s.selected }))
	first := min(max(0, at-rows/2), len(s.status.Pairs)-rows)
	stateWidth := 13
	for i := range s.status.Pairs {
		stateWidth = max(stateWidth, len(display.FormatState(&s.status.Pairs[i])))
	}
	nameWidth := max(8, min(24, width-56-stateWidth))
	add(s.paint(faint, fitText(fitText("PAIR", nameWidth)+" "+fitText("STATE", stateWidth)+" ROLE      MODE     FRAMES/s    DELAY    PAUSE LINK B/s", width)))
	for i := first; i < first+rows; i++ {
		add(s.renderRow(&s.status.Pairs[i], nameWidth, stateWidth, width, i == at))
	}
	if rows < len(s.status.Pairs) {
		add(s.paint(faint, fitText(fmt.Sprintf("pairs %d to %d of %d", first+1, first+rows, len(s.status.Pairs)), width)))
	}
	add("")
	lines = append(lines, s.renderDetail(&s.status.Pairs[at], width)...)
	return s.fitHeight(lines, width)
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
	return strings.Join(append(lines, s.paint(faint, fitText("up/down select a pair   q quit", width))), "\n")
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
	state := s.paint(chooseStateColor(p.State), fitText(display.FormatState(p), stateWidth))
	if selected && s.color {
		state = fitText(display.FormatState(p), stateWidth)
	}
	mark := fitText(p.Pair, nameWidth)
	mode, _, _ := strings.Cut(p.Mode, " (") // renderDetail shows the rest
	rest := fmt.Sprintf(" %s %s %s %s %s %s", fitText(pair.Word(p.Role), 9), fitText(mode, 8), fitText(formatAmount(frames), -8), fitText(delay, -8), fitText(stop, -8), fitText(formatAmount(link), -8))
	if over := nameWidth + 1 + stateWidth + len(rest) - width; over > 0 {
		rest = rest[:max(0, len(rest)-over)]
	}
	line := mark + " " + state + rest
	if selected {
		return s.paint(reverse, line)
	}
	return line
}

func (s *screen) last(pair string) (api.Point, bool) {
	pts := s.points[pair]
	if len(pts) == 0 {
		return api.Point{}, false
	}
	return pts[len(pts)-1], true
}

func chooseStateColor(state string) string {
	switch state {
	case "protected", "checkpointing":
		return green
	case "solo", "syncing", "standby":
		return yellow
	case "stopped", "idle":
		return faint
	}
	return red
}

// renderDetail draws the state, the graphs and the divergences of the selected pair.
func (s *screen) renderDetail(p *api.PairStatus, width int) []string {
	title := fmt.Sprintf("%s: primary %s, secondary %s, generation %d, other node %s", p.Pair, display.OrNone(p.Speaker), display.OrNone(p.Standby), p.Generation, display.FormatPeer(p.Peer))
	if strings.Contains(p.Mode, " (") { // adaptive, and which one it is at present
		title += ", " + p.Mode
	}
	lines := []string{
		s.paint(bold, fitText(title, width)),
		fitText(fmt.Sprintf("%s for %s: %s", pair.Word(p.State), display.FormatAge(p.Since), display.FormatReason(s.status, p, s.seen)), width),
	}
	if p.Maintenance != nil {
		lines = append(lines, s.paint(yellow, fitText(display.FormatMaintenance(p), width)))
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
	graph("released/s", func(p api.Point) float64 { return p.Frames }, formatAmount)
	graph("compare p99", func(p api.Point) float64 { return p.HoldP99 }, us)
	graph("delay p99", func(p api.Point) float64 { return p.DelayP99 }, us)
	graph("pause", func(p api.Point) float64 { return p.StopMax * 1000 }, us)
	graph("checkpoints", func(p api.Point) float64 { return float64(p.Checkpoints) }, formatAmount)
	graph("link out B/s", func(p api.Point) float64 { return p.LinkOut }, formatAmount)
	graph("link in B/s", func(p api.Point) float64 { return p.LinkIn }, formatAmount)
	lines = append(lines, "")
	by := s.causes[p.Pair]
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
	room := max(width-13-20-9-2, 3)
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
		lines = append(lines, fitText(name, 13)+fitText(k, 20)+fitText(fmt.Sprint(by[k]), -9)+"  "+s.paint(yellow, strings.Repeat(full, max(n, 1))))
	}
	if more := keys[min(len(keys), shown):]; len(more) > 0 {
		var n uint64
		for _, k := range more {
			n += by[k]
		}
		lines = append(lines, fitText("", 13)+fitText(fmt.Sprintf("%d more", len(more)), 20)+fitText(fmt.Sprint(n), -9))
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
