package cli

import (
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/cli/display"
	"colod/internal/util/bytesize"
	"colod/internal/util/fallback"
	"colod/internal/util/termsafe"
)

// printStatus writes the status as a table for people, and what the table has
// no room for below it.
func printStatus(w io.Writer, st *api.NodeStatus) {
	fmt.Fprintf(w, "node %s, colod %s, up %s\n\n", termsafe.Line(st.Node), termsafe.Line(st.Version), display.FormatAge(st.Since))
	for _, p := range st.Warnings {
		fmt.Fprintf(w, "WARNING: %s\n\n", termsafe.Line(p.String()))
	}
	for _, p := range st.Supervision {
		if p.Part == "arbiter" && p.State == "failed" {
			fmt.Fprintf(w, "WARNING: no node can take over now: %s\n\n", termsafe.Line(p.Reason))
		}
		if p.Part == "storage" && p.State == "failed" {
			fmt.Fprintf(w, "WARNING: make space, or guests will be paused: %s\n\n", termsafe.Line(p.Reason))
		}
	}
	if printFallbacks(w, "", st.Fallbacks); len(st.Fallbacks) > 0 {
		fmt.Fprintln(w)
	}
	if len(st.Pairs) == 0 {
		fmt.Fprintln(w, "no pairs")
		printSupervision(w, st.Supervision)
		return
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "PAIR\tSTATE\tROLE HERE\tPRIMARY\tOTHER NODE\tCHECKPOINTS\tPAUSE p50/p99\tSINCE")
	for _, p := range st.Pairs {
		stop := "-"
		if q := p.Checkpoints.PauseMS; q.P99 > 0 {
			stop = fmt.Sprintf("%s/%s ms", figure(q.P50), figure(q.P99))
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\n", termsafe.Line(p.Pair), termsafe.Line(display.FormatState(&p)), termsafe.Line(pair.Word(p.Role)),
			display.OrNone(termsafe.Line(p.Speaker)), display.FormatPeer(p.Peer), p.Checkpoints.Count, stop, display.FormatAge(p.Since))
	}
	tw.Flush()
	for _, p := range st.Pairs {
		fmt.Fprintf(w, "\n%s: %s\n", termsafe.Line(p.Pair), termsafe.Line(display.FormatReason(st, &p, time.Now())))
		if p.Problem != "" {
			fmt.Fprintf(w, "  problem: %s\n", termsafe.Line(p.Problem))
		}
		if p.Unreachable != "" {
			fmt.Fprintf(w, "  NO NETWORK: clients cannot reach the guest on this node: %s\n", termsafe.Line(p.Unreachable))
		}
		if d := p.Disks; d != nil && d.Parted != "" {
			fmt.Fprintf(w, "  PARTED DISKS: %s\n", termsafe.Line(d.Parted))
		}
		if d := p.Disks; d != nil && d.OneCopy != "" {
			fmt.Fprintf(w, "  ONE COPY: %s\n", termsafe.Line(d.OneCopy))
		}
		if d := p.Disks; d != nil && d.Damaged != "" {
			fmt.Fprintf(w, "  DAMAGED DISKS: %s\n", termsafe.Line(d.Damaged))
		} else if d != nil && d.Verified != nil && d.Verified.Equal && d.Verifying == nil {
			fmt.Fprintf(w, "  the disks of nodes %s and %s were equal %s ago\n", termsafe.Line(d.Verified.Primary), termsafe.Line(d.Verified.Secondary), display.FormatAge(d.Verified.Time))
		}
		for _, o := range p.Peers {
			if !o.Up && o.Error != "" {
				fmt.Fprintf(w, "  no connection to %s: %s\n", termsafe.Line(o.Node), termsafe.Line(o.Error))
			}
		}
		printFallbacks(w, "  ", p.Fallbacks)
		if p.Paused {
			fmt.Fprintf(w, "  the guest is paused, and clients get no answer (colod vm resume %s resumes it)\n", termsafe.Line(p.Pair))
		}
		if len(p.Crashes) > 0 {
			fmt.Fprintf(w, "  last crash %s ago: %s (colod vm crashes %s shows it)\n", display.FormatAge(p.Crashes[0].Time), termsafe.Line(p.Crashes[0].What), termsafe.Line(p.Pair))
		}
		if p.Undone != "" {
			fmt.Fprintf(w, "  UNDONE: %s\n", termsafe.Line(p.Undone))
		}
		if len(p.Pending) > 0 {
			fmt.Fprintf(w, "  pending until the guest's next start: %s\n", termsafe.Line(strings.Join(p.Pending, " ")))
		}
		if p.Maintenance != nil {
			fmt.Fprintf(w, "  %s\n", termsafe.Line(display.FormatMaintenance(&p)))
		}
		for _, line := range p.Size.Differences(p.Node) {
			fmt.Fprintf(w, "  %s\n", termsafe.Line(line))
		}
		if line := clockLine(p.Clock); line != "" {
			fmt.Fprintf(w, "  %s\n", termsafe.Line(line))
		}
		if lost := time.Duration(p.TimeLostMS) * time.Millisecond; lost >= time.Second {
			fmt.Fprintf(w, "  the guest's clock has lost %s in pauses, unless its own time service has corrected that (colod does it with qemu-guest-agent in the guest, and vm.agent: true)\n", lost.Round(time.Second))
		}
		printPauseBound(w, &p.Checkpoints)
		for _, line := range display.FormatCopies(&p) {
			fmt.Fprintf(w, "  %s\n", termsafe.Line(line))
		}
		if p.EndsWithHost {
			fmt.Fprintln(w, "  a reboot of this host shuts the guest down, unless another node gets a copy before")
		}
		if p.Role == pair.Speaker.String() && p.Mode != "lockstep" { // which is the default, and the primary's node decides
			fmt.Fprintf(w, "  mode: %s\n", termsafe.Line(p.Mode))
		}
		if p.Released.Frames > 0 {
			fmt.Fprintf(w, "  output: %s in %d frames (%d equal, %d after a checkpoint, %d unprotected), delay p50 %s us, p99 %s us\n", bytesize.Format(p.Released.Bytes),
				p.Released.Frames, p.Released.Agreed, p.Released.Covered, p.Released.Alone, figure(p.HoldUS.P50), figure(p.HoldUS.P99))
		}
		for _, c := range p.Cards {
			fmt.Fprintf(w, "  network card %s (%s on %s): released %s in %d frames, %d divergences\n",
				termsafe.Line(c.MAC), termsafe.Line(c.Tap), termsafe.Line(c.Bridge), bytesize.Format(c.Released.Bytes), c.Released.Frames, c.Divergences)
		}
		if len(p.Checkpoints.Reasons) > 0 {
			fmt.Fprintf(w, "  checkpoints: %s\n", display.FormatCounts(p.Checkpoints.Reasons))
		}
		if p.Divergences.Count > 0 {
			fmt.Fprintf(w, "  divergences: %s\n", display.FormatCounts(p.Divergences.ByReason))
		}
		if d := p.Divergences.Last; d != nil {
			at := ""
			if d.Exact {
				at = fmt.Sprintf(" at byte %d", d.Position)
			}
			fmt.Fprintf(w, "  last divergence: %s, %s%s\n", termsafe.Line(d.Reason), termsafe.Line(d.Flow), at)
		}
	}
	printSupervision(w, st.Supervision)
}

// printFallbacks writes two lines for each: what is off and why, and the fix.
func printFallbacks(w io.Writer, indent string, all []fallback.Fallback) {
	for _, f := range all {
		fmt.Fprintf(w, "%sfallback %s: %s\n%s  fix: %s\n", indent, termsafe.Line(f.Name), termsafe.Line(f.String()), indent, termsafe.Line(f.Fix))
	}
}

// clockLine says how right the guest's clock is; "" if nobody can tell, which becomes a fallback.
func clockLine(g *api.GuestClock) string {
	switch {
	case g == nil || g.LagMS == nil:
		return ""
	case *g.LagMS < 0:
		return fmt.Sprintf("the guest's clock is %s ms ahead of this host's", figure(-*g.LagMS))
	}
	return fmt.Sprintf("the guest's clock is %s ms behind this host's", figure(*g.LagMS))
}

// figure writes a number with as many digits as mean something.
func figure(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// printPauseBound says what checkpoint.max_pause costs at present, and whether it is missed.
func printPauseBound(w io.Writer, c *api.Checkpoints) {
	if c.SlowedPercent > 0 {
		fmt.Fprintf(w, "  the VM changes memory fast and is slowed by %d %%, because colod shortens its pauses with more checkpoints\n", c.SlowedPercent)
	}
	if c.Missed > 0 {
		fmt.Fprintf(w, "  %d of the last %d pauses took longer than checkpoint.max_pause (%s ms), up to %.0f ms. %s\n",
			c.Missed, c.Recent, figure(c.MaxPauseMS), math.Ceil(c.MissedLongestMS), termsafe.Line(c.MissedAdvice))
	}
}
