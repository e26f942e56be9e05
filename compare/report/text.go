package report

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"colod/internal/util/usertext"
)

// This file prints reports of divergences, their summary and the suggested tolerances for the
// terminal. A side is the output of one copy of the VM. All text that comes from the VM passes
// Clean (report.go), which escapes control characters.

const stamp = "2006-01-02 15:04:05.000"

const unpackedNote = "sent compressed, and shown unpacked"

// WriteList writes reports as a table, one line each.
func WriteList(w io.Writer, all []*Report) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "NUMBER\tTIME (UTC)\tREASON\tCAUSE\tWHERE\tBYTE\tHELD\tSTOP\tHOST\tREQUEST")
	for _, r := range all {
		r = r.reconsiderCopy()
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Number, r.Time.UTC().Format(stamp), Clean(r.Reason, 40), r.Cause.words(80),
			Clean(r.Flow.where(), 60), r.Position.words(), us(r.Timing.HeldUS), r.Checkpoint.words(), Clean(r.Node, 64), Clean(cmp.Or(r.showRequest(), "-"), 80))
	}
	return tw.Flush()
}

// WriteDifferences writes reports of captures as a table; packets are the numbers of the packets in
// both of them.
func WriteDifferences(w io.Writer, all []*Report, packets [][2]int) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "NUMBER\tREASON\tCAUSE\tWHERE\tBYTE\tPACKETS")
	for i, r := range all {
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%s\t%d, %d\n", r.Number, Clean(r.Reason, 40), r.Cause.words(80), Clean(r.Flow.where(), 60),
			r.Position.words(), packets[i][0], packets[i][1])
	}
	return tw.Flush()
}

// words is the cause in a line, cut to n bytes. The mark of a guess is never cut off.
func (c *Cause) words(n int) string {
	s := c.Title
	if c.Field != "" && !strings.Contains(s, c.Field) {
		s += " " + c.showField()
	}
	return Clean(s, n) + likely(c.Sure)
}

// likely marks a guess.
func likely(sure bool) string {
	if sure {
		return ""
	}
	return " (likely)"
}

// span is the time that a summary covers, in the unit in which it reads best.
func (s *Summary) span() string {
	if s.Hours < 1 {
		return length(s.Hours * 3600e3)
	}
	return fmt.Sprintf("%.2f hours", s.Hours)
}

func (p *Position) words() string {
	switch {
	case !p.Exact:
		return "-"
	case !p.Absolute:
		return fmt.Sprintf("+%d", p.Stream)
	}
	return fmt.Sprint(p.Stream)
}

func (c *Checkpoint) words() string {
	if c == nil {
		return "-"
	}
	return fmt.Sprintf("%.1fms/%d", c.StopMS, c.SharedBy)
}

func us(n int64) string {
	return spellMicro((time.Duration(n) * time.Microsecond).Round(10 * time.Microsecond).String())
}

// WriteText writes one report in full.
func WriteText(w io.Writer, r *Report) error {
	r = r.reconsiderCopy()
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "  %-12s %s\n", name, Clean(fmt.Sprintf(format, args...), 2*maxText))
	}
	fmt.Fprintf(&b, "report %d: %s\n", r.Number, r.Cause.words(200))
	line("found", "%s on host %s, VM %s, generation %d, epoch %d", r.Time.UTC().Format(stamp), r.Node, r.Pair, r.Generation, r.Epoch)
	if r.Flow.Text != "" {
		line("connection", "%s%s", r.Flow.Text, in(r.Flow.Service))
	}
	if r.Request != "" {
		line("request", "%s", r.Request)
	}
	if r.Card != "" {
		line("network card", "%s", r.Card)
	}
	line("reason", "%s%s", r.Reason, colon(r.Detail))
	if p := &r.Position; p.Exact {
		from := "of the connection"
		if !p.Absolute {
			from = "since the comparison of this connection began"
		}
		if r.Flow.Kind != "tcp" {
			from = "of the compared part"
		}
		line("position", "byte %d %s, byte %d of the primary's frame", p.Stream, from, p.Frame)
	} else if p.Length > 0 {
		line("position", "somewhere in %d bytes from sequence number %d on", p.Length, p.Seq)
	}
	if r.Timing.Primary != nil {
		line("primary", "sent at %s, held for %s", r.Timing.Primary.UTC().Format(stamp+"000"), us(r.Timing.HeldUS))
	}
	if r.Timing.Secondary != nil {
		line("secondary", "last sent in it at %s by its own clock", r.Timing.Secondary.UTC().Format(stamp+"000"))
	}
	if c := r.Checkpoint; c != nil {
		line("checkpoint", "%d: VM paused %.2f ms, %.2f ms in all, %d bytes, asked for %.2f ms after, shared by %d", c.Number, c.StopMS, c.CostMS,
			c.Bytes, c.DelayMS, c.SharedBy)
	}
	if r.mayFollowRule() {
		line("tolerance", "rule %s had hidden a difference in this connection before: it may hide too much", r.Rule)
	}
	if len(r.LeftOut) > 0 {
		line("left out", "before this: %s", countWords(r.LeftOut))
	}
	line("advice", "%s", r.Cause.Advice)
	if r.Unpacked != nil {
		line("body", unpackedNote)
	}
	if r.Bytes != nil {
		writeDump(&b, r.showBytes())
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func in(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}

func colon(s string) string {
	if s == "" {
		return ""
	}
	return ": " + s
}

func countWords(m map[string]uint64) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%d (%s)", m[k], k))
	}
	return strings.Join(parts, ", ")
}

// writeDump writes both sides, with the differing bytes marked.
func writeDump(b *strings.Builder, x *Bytes) {
	if note := x.explainHiding(); note != "" {
		fmt.Fprintf(b, "  %-12s %s\n", "bytes", note)
	}
	if x.isText() {
		writeSides(b, x, 40, 40)
	} else {
		writeHex(b, dump(x, 40))
	}
}

// writeExcerpt writes the first lines that differ in a report, which may be nil.
func writeExcerpt(w io.Writer, r *Report, lines int) {
	x := r.showExcerpt()
	if x == nil {
		return
	}
	var b strings.Builder
	if x.isText() {
		writeSides(&b, x, 0, lines)
	} else {
		writeHex(&b, dumpDifferent(x, lines/2)) // each takes two lines
	}
	if note := x.explainHiding(); note != "" {
		fmt.Fprintf(&b, "    (%s)\n", note)
	}
	fmt.Fprint(w, b.String())
}

// writeHex writes both sides one below the other, with the differing bytes marked between them.
func writeHex(b *strings.Builder, lines []dumpLine) {
	for _, l := range lines {
		if l.Skipped > 0 {
			fmt.Fprintf(b, "      ... %d lines alike\n", l.Skipped)
		}
		if l.Primary == nil {
			continue
		}
		for i, side := range [2][]dumpByte{l.Primary, l.Secondary} {
			fmt.Fprintf(b, "  %c %+6d  ", "PS"[i], l.Offset)
			for _, d := range side {
				b.WriteString(d.hex() + " ")
			}
			b.WriteString(" |")
			for _, d := range side {
				b.WriteByte(d.text())
			}
			b.WriteString("|\n")
			if i == 1 {
				continue
			}
			marks, any := "", false
			for j := range side {
				if side[j].Differs || l.Secondary[j].Differs {
					marks, any = marks+"^^ ", true
				} else {
					marks += "   "
				}
			}
			if any {
				fmt.Fprintf(b, "            %s\n", strings.TrimRight(marks, " "))
			}
		}
	}
}

// maxListed bounds what people get to read: causes of a summary, and suggestions. The most costly
// ones come first.
const maxListed = 20

func (s step) write(w io.Writer, indent string) {
	fmt.Fprintf(w, "%s%s\n", indent, Clean(s.text, 2*maxText))
	if s.command != "" {
		fmt.Fprintf(w, "    %s\n    Risk: %s.\n", Clean(s.command, MaxRecord), Clean(s.risk, 2*maxText))
	}
}

// WriteSummary writes a summary as text.
func WriteSummary(w io.Writer, s *Summary) error {
	if s.Reports == 0 {
		_, err := fmt.Fprintln(w, "no divergence has a report in this time")
		return err
	}
	s = s.rankForPeople()
	fmt.Fprintf(w, "VM %s, %s to %s (%s): %d divergences, %s of pauses, %s of waiting\n", Clean(s.VM, 64), s.From.UTC().Format(stamp),
		s.To.UTC().Format(stamp), s.span(), s.Total.Count, length(s.Total.StopMS), length(s.Total.WaitMS))
	if held := s.Total.CostMS - s.Total.StopMS; held > 0 {
		fmt.Fprintf(w, "their checkpoints held output for another %s while the VM ran\n", length(held))
	}
	if len(s.LeftOut) > 0 {
		fmt.Fprintf(w, "without a report, and so not in these figures: %s\n", countWords(s.LeftOut))
	}
	fmt.Fprintln(w)
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	perHour := s.Total.hasRate()
	if perHour {
		fmt.Fprintln(tw, "CAUSE\tCOUNT\tPER HOUR\tWAIT/h\tSTOP/h\tSTATE/h\tWHERE\tEXAMPLE")
	} else {
		fmt.Fprintln(tw, "CAUSE\tCOUNT\tWAIT\tSTOP\tSTATE\tWHERE\tEXAMPLE")
	}
	for _, c := range s.Causes[:min(len(s.Causes), maxListed)] {
		fmt.Fprintf(tw, "%s\t%d\t", c.Cause.words(60), c.Cost.Count)
		shown := Rate{WaitMS: c.Cost.WaitMS, StopMS: c.Cost.StopMS, Bytes: c.Cost.Bytes}
		if perHour {
			shown = c.Cost.PerHour
			fmt.Fprintf(tw, "%.1f\t", shown.Count)
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\n", length(shown.WaitMS), length(shown.StopMS), usertext.FormatFractionalSize(shown.Bytes), Clean(strings.Join(c.Flows, ", "), 80), c.example.name())
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	if n := len(s.Causes) - maxListed; n > 0 {
		fmt.Fprintf(w, "%d further causes cost less: --json shows them\n", n)
	}
	if note := s.explainRanking(); note != "" {
		fmt.Fprintln(w, note)
	}
	type serviceStep struct {
		service string
		step
	}
	written := map[serviceStep]bool{}
	for i := range min(len(s.Causes), 5) {
		c := &s.Causes[i]
		fmt.Fprintf(w, "\n%s: %s\n", c.Cause.words(80), c.describePlace(len(c.Requests)))
		writeExcerpt(w, c.example, 4)
		for _, step := range s.listSteps(c) {
			if !written[serviceStep{c.key.service, step}] {
				step.write(w, "  ")
			}
			written[serviceStep{c.key.service, step}] = true
		}
	}
	if text := s.explainSavings(); text != "" {
		fmt.Fprintf(w, "\n%s\n", Clean(text, 2*maxText))
	}
	if share := s.orderShare(); share > 0 {
		fmt.Fprintf(w, "\n%.0f %% of the divergences likely come from serving clients in another order. Several processors (vm.smp) bring a few more of them.\n",
			100*share)
	}
	for _, r := range s.Rules {
		fmt.Fprintf(w, "\ntolerance %s: %d divergences followed what it hid, such as report %d; it may hide too much\n", Clean(r.Rule, 64), r.Followed, r.Sample)
	}
	return nil
}

// WriteSuggestions writes suggestions as text that can be pasted into the configuration.
func WriteSuggestions(w io.Writer, all []Suggestion) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(w, "# colod has no proposal for a tolerance")
		return err
	}
	fmt.Fprintln(w, "tolerances:")
	for _, s := range all[:min(len(all), maxListed)] {
		fmt.Fprintf(w, "  # %s%s; reports %s\n", s.describeSaving(&s.Saves), likely(s.Sure), cmp.Or(strings.Trim(fmt.Sprint(s.Reports), "[]"), "-"))
		for _, rule := range s.With {
			fmt.Fprintf(w, "  # together with %s\n", Clean(rule.Name, 64))
		}
		if s.InForce {
			fmt.Fprintln(w, "  # the VM has it by now")
		} else {
			fmt.Fprintf(w, "  # %s\n", Clean(s.Command, MaxRecord))
		}
		if s.Warning != "" {
			fmt.Fprintf(w, "  # beware: %s\n", s.Warning)
		}
		if _, err := fmt.Fprintf(w, "  %s\n", Clean(s.Rule, 400)); err != nil {
			return err
		}
	}
	if n := len(all) - maxListed; n > 0 {
		fmt.Fprintf(w, "  # %d further tolerances would have saved less: --json shows them\n", n)
	}
	return nil
}

// WriteUnproposed says for the most costly causes why their differences get no tolerance. The lines
// are comments of YAML, so that they can follow the suggestions.
func WriteUnproposed(w io.Writer, s *Summary) {
	causes := slices.DeleteFunc(s.rankForPeople().Causes, func(c CauseCost) bool { return c.unproposed == 0 })
	for _, c := range causes[:min(len(causes), 5)] {
		why := c.Cause.Advice
		if c.Hindered == c.unproposed {
			why = "These responses also differ in: " + c.Obstacle + "."
		}
		fmt.Fprintf(w, "# no proposal for %d in %s, with the cause %q. %s\n", c.unproposed, c.describePlace(0), c.Cause.words(80), Clean(why, maxText))
	}
}

// length is a time in milliseconds, with the unit in which it reads best.
func length(ms float64) string {
	for _, u := range []struct {
		name string
		ms   float64
	}{{"h", 3600e3}, {"min", 60e3}, {"s", 1e3}} {
		if ms >= 10*u.ms {
			return fmt.Sprintf("%.0f %s", ms/u.ms, u.name)
		}
	}
	return fmt.Sprintf("%.0f ms", ms)
}
